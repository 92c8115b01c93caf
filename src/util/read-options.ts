import { check, checkSignal, type Kind } from './check.ts'
import { outOfRange } from './errors.ts'
import { optionOf } from './instance-options.ts'
import { warnOfMisspelledOptions } from './misspelled-options.ts'

interface Rule<Value> {
  /** Without a type, the caller checks the value. */
  readonly type?: Kind | 'AbortSignal'
  readonly default?: Value
  readonly required?: true
  /** A number must be an integer from `min` (default: 1) to `max` (default: `Infinity`, which is then allowed too). */
  readonly min?: number
  readonly max?: number
  /** The values that a string may have. */
  readonly oneOf?: readonly Value[]
}

/** The name, check and default of every option of a type. The compiler keeps such a table complete. */
export type OptionRules<Options> = { readonly [Name in keyof Options]-?: Rule<Options[Name]> }

type AnyRules = Readonly<Record<string, Rule<unknown>>>

type CheckedOptions<Options, Rules> = {
  readonly [Name in keyof Rules & keyof Options]: Rules[Name] extends
    | { default: unknown }
    | { required: true }
    ? Exclude<Options[Name], undefined>
    : Options[Name]
}

/**
 * Returns the options that `rules` names, with their defaults, and warns about misspelled ones. Throws `TypeError` or
 * `RangeError` naming the option.
 *
 * `known` has all options of the public function, if it takes more than these. It must be a constant.
 */
export function readOptions<Options extends object, Rules extends AnyRules>(
  options: Options,
  rules: Rules,
  known: object = rules,
): CheckedOptions<Options, Rules> {
  warnOfMisspelledOptions(options, known)
  return checkOptions(options, rules)
}

/** `readOptions` without the warnings, for code that reads only a part of the options. */
export function checkOptions<Options extends object, Rules extends AnyRules>(
  options: Options,
  rules: Rules,
): CheckedOptions<Options, Rules> {
  check('options', options, 'object')
  const checked: Record<string, unknown> = {}
  for (const name of Object.keys(rules)) {
    checked[name] = readOption(name, optionOf(options, name as keyof Options), rules[name] as Rule<unknown>)
  }
  return checked as CheckedOptions<Options, Rules>
}

function readOption(name: string, value: unknown, rule: Rule<unknown>): unknown {
  if (value === undefined && !rule.required) return rule.default
  if (rule.type === 'AbortSignal') checkSignal(value as AbortSignal)
  else if (rule.type) check(name, value, rule.type, rule.min, rule.max)
  if (rule.oneOf && !rule.oneOf.includes(value)) {
    throw outOfRange(`${name} must be ${rule.oneOf.map((allowed) => `'${allowed}'`).join(' or ')}`)
  }
  return value
}
