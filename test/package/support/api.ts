/* The public API as an editor sees it: every export, member and option with its hover text. */

import { readdirSync, readFileSync } from 'node:fs'
import { basename, join, relative } from 'node:path'
import * as ts from 'typescript/ast'
import {
  ModuleKind,
  ModuleResolutionKind,
  ScriptTarget,
  SymbolFlags,
  type Symbol as TsSymbol,
  type Type,
} from 'typescript/sync'
import { ROOT } from './project.ts'
import { isOptional, signaturesOf, typeOf } from './signatures.ts'
import { api, declarationOf, exportsOf, isHidden, targetOf } from './typescript.ts'

export interface Item {
  /** Such as `EventBus`, `EventBus.publish` or `serveSse(options).filter`. */
  readonly name: string
  /** `<file>:<line>` of its declaration. Inherited members have that of their base. */
  readonly location: string
  /** The interface or class that declares a member. */
  readonly owner: string | undefined
  readonly isOptional: boolean
  /** These two are computed on demand, since only the manual needs them. */
  type(): string
  signatures(): string[]
  readonly hover: string
  readonly examples: readonly string[]
  /** It is marked `@internal` or `@deprecated`. */
  readonly isDiscouraged: boolean
}

export interface Export extends Item {
  readonly isValue: boolean
  /** The public members of a class or of an interface with methods, and the options that functions take. */
  readonly members: readonly Item[]
  /** The public properties and methods of any type, including plain data. */
  readonly properties: readonly Item[]
  /** The properties of a type whose name says that it holds options. */
  readonly options: ReadonlyMap<string, Item>
}

const OPTIONS_TYPE = /(Options|Limits|Parameters)$/
const OPTIONS_PARAMETER = /^(options|parameters)$/

const manifest = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as { exports: object }
const ENTRIES = Object.keys(manifest.exports).filter((key) => key !== './package.json')

export function readSourceApi(): Export[] {
  const files = readdirSync(join(ROOT, 'src'), { recursive: true, encoding: 'utf8' })
  return readApi(
    ROOT,
    files.filter((file) => basename(file) === 'index.ts').map((file) => join(ROOT, 'src', file)),
  )
}

export function readPackedApi(packageDirectory: string): Export[] {
  return readApi(
    packageDirectory,
    ENTRIES.map((entry) => join(packageDirectory, 'dist', `${entry.slice(2) || 'index'}.d.ts`)),
  )
}

function readApi(directory: string, entryFiles: readonly string[]): Export[] {
  const program = api.createProgram(entryFiles, {
    target: ScriptTarget.ES2022,
    lib: ['lib.es2022.d.ts', 'lib.dom.d.ts', 'lib.esnext.disposable.d.ts'],
    module: ModuleKind.ESNext,
    moduleResolution: ModuleResolutionKind.Bundler,
    types: [],
    strict: true,
  })
  const { checker } = program.getProject()

  function itemOf(name: string, symbol: TsSymbol): Item {
    const declaration = declarationOf(symbol) as ts.Declaration
    const file = declaration.getSourceFile()
    const { line } = file.getLineAndCharacterOfPosition(declaration.getStart())
    const tags = symbol.getJsDocTags(checker)
    const textsOf = (...names: string[]) =>
      tags.filter((tag) => names.includes(tag.name)).map((tag) => tag.text ?? '')
    const notices = textsOf('internal', 'deprecated')
    return {
      name,
      location: `${relative(directory, file.fileName)}:${line + 1}`,
      owner: ts.getNameOfDeclaration(declaration.parent as ts.Declaration)?.getText(),
      isOptional: isOptional(symbol),
      type: () => typeOf(checker, symbol),
      signatures: () => signaturesOf(checker, symbol),
      hover: [symbol.getDocumentationComment(checker), ...notices].join(' ').trim(),
      examples: textsOf('example'),
      isDiscouraged: notices.length > 0,
    }
  }

  function isOursAndPublic(symbol: TsSymbol): boolean {
    const declaration = declarationOf(symbol)
    if (!declaration || relative(directory, declaration.getSourceFile().fileName).includes('node_modules')) {
      return false
    }
    return !isHidden(declaration) && !symbol.name.startsWith('#')
  }

  function propertiesOf(type: Type): TsSymbol[] {
    const alternatives = type.isUnionType() ? type.getTypes() : [type]
    return alternatives.flatMap((one) => checker.getPropertiesOfType(one)).filter(isOursAndPublic)
  }

  function optionsTakenBy(name: string, symbol: TsSymbol): Item[] {
    const type = checker.getTypeOfSymbol(symbol)
    return [...type.getCallSignatures(), ...type.getConstructSignatures()]
      .flatMap((signature) => signature.getParameters())
      .filter((parameter) => OPTIONS_PARAMETER.test(parameter.name))
      .flatMap((parameter) => propertiesOf(checker.getTypeOfSymbol(parameter)))
      .map((option) => itemOf(`${name}(options).${option.name}`, option))
  }

  function exportOf(exported: TsSymbol): Export {
    const { name } = exported
    const symbol = targetOf(checker, exported)
    const isValue = (symbol.flags & SymbolFlags.Value) !== 0
    const properties =
      symbol.flags & SymbolFlags.Type ? propertiesOf(checker.getDeclaredTypeOfSymbol(symbol)) : []
    const hasBehavior =
      isValue || properties.some((one) => checker.getTypeOfSymbol(one).getCallSignatures().length > 0)
    const members = (hasBehavior ? properties : []).flatMap((member) => [
      itemOf(`${name}.${member.name}`, member),
      ...optionsTakenBy(`${name}.${member.name}`, member),
    ])
    const options = OPTIONS_TYPE.test(name) ? properties : []
    return {
      ...itemOf(name, symbol),
      isValue,
      properties: properties.map((property) => itemOf(`${name}.${property.name}`, property)),
      members: [...members, ...(isValue ? optionsTakenBy(name, symbol) : [])],
      options: new Map(options.map((option) => [option.name, itemOf(`${name}.${option.name}`, option)])),
    }
  }

  return distinct(entryFiles.flatMap((path) => exportsOf(checker, path)).map(exportOf))
}

/** Every export, member and option, once for each declaration. */
export function itemsOf(exports: readonly Export[]): Item[] {
  return distinct(exports.flatMap((one) => [one, ...one.options.values(), ...one.members]))
}

function distinct<T extends Item>(items: readonly T[]): T[] {
  const keyOf = ({ location, name }: Item) => `${location} ${name.split('.').at(-1)}`
  return [...new Map(items.map((item) => [keyOf(item), item])).values()]
}
