import { cursorIdIn } from '../../core/api/cursor-option.ts'
import { check } from '../../util/check.ts'
import { warnOfIgnoredStart } from '../../util/ignored-start.ts'
import { readOptions } from '../../util/read-options.ts'
import type { HandlerGroup } from './handler-group.ts'
import { type CalledHandler, HANDLE_RULES, type SubscriberOptions } from './handler-options.ts'
import { type EventPattern, parseEventPattern, patternFilter } from './match-events.ts'
import { Reporter } from './reporter.ts'
import { StoredSubscriber } from './stored/stored-subscriber.ts'
import { Subscriber } from './subscriber.ts'

/** Throws for an invalid argument, and what subscribing throws. The handler is not called before the caller's code is over. */
export function startSubscriber(
  given: string | EventPattern,
  options: SubscriberOptions,
  handler: CalledHandler<never>,
  group: HandlerGroup,
): Subscriber | StoredSubscriber {
  const { lastEventId = cursorIdIn(options, HANDLE_RULES), ...others } = readOptions(options, HANDLE_RULES)
  warnOfIgnoredStart(options, 'handleEvents', ['lastEventId'], 'Pass lastEventId and epoch instead')
  check('handler', handler, 'function')
  const pattern = typeof given === 'string' ? { type: given } : check('pattern', given, 'string or object')
  const filter = patternFilter(parseEventPattern(pattern))
  const settings = { ...others, lastEventId, pattern, filter, handler }
  const reporter = new Reporter(group, given, settings)
  return settings.storeAs === undefined
    ? new Subscriber(settings, group, reporter)
    : new StoredSubscriber(settings, group, reporter)
}
