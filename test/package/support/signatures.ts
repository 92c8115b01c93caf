/* Prints declarations on one line. Annotations are kept as written, since the checker would expand their aliases. */

import * as ts from 'typescript/ast'
import {
  type Checker,
  type Signature,
  SymbolFlags,
  type Symbol as TsSymbol,
  TypeFlags,
  TypeFormatFlags,
} from 'typescript/sync'
import { api, declarationOf } from './typescript.ts'

function print(node: ts.Node): string {
  return api.printer
    .printNode(node)
    .replace(/\s+/g, ' ')
    .replace(/readonly (?=\w+\??:)|;(?= \})/g, '')
    .replace(/(\?: [^;:}]+) \| undefined/g, '$1')
}

export function isOptional(symbol: TsSymbol): boolean {
  return (symbol.flags & SymbolFlags.Optional) !== 0
}

/** Leaves out the `undefined` that being optional implies, and spells out an alias of strings. */
export function typeOf(checker: Checker, symbol: TsSymbol, optional = isOptional(symbol)): string {
  const declaration = declarationOf(symbol) as ts.Declaration & { type?: ts.TypeNode }
  const declared = checker.getTypeOfSymbol(symbol)
  const type = optional ? checker.getNonNullableType(declared) : declared
  const alternatives = type.isUnionType() ? type.getTypes() : undefined
  if (alternatives?.every((one) => one.isStringLiteralType())) {
    return alternatives.map(({ value }) => `'${value}'`).join(' | ')
  }
  const node = declaration.type
  if (!node || symbol.flags & SymbolFlags.Method || type.flags & TypeFlags.Never) {
    return checker.typeToString(type, undefined, TypeFormatFlags.NoTruncation)
  }
  if (!optional || !ts.isUnionTypeNode(node)) return print(node)
  const parts = node.types.filter(({ kind }) => kind !== ts.SyntaxKind.UndefinedKeyword)
  return parts
    .map((part) => print(parts.length === 1 && ts.isParenthesizedTypeNode(part) ? part.type : part))
    .join(' | ')
}

/** One line for each overload of a function, method or constructor, or else the type of a property or an alias. */
export function signaturesOf(checker: Checker, symbol: TsSymbol): string[] {
  const name = symbol.name + (isOptional(symbol) ? '?' : '')
  const first = declarationOf(symbol) as ts.Declaration
  if (!(symbol.flags & SymbolFlags.Value)) {
    return [print(first).replace(/^export |;$/g, '')]
  }

  function headOf(signature: Signature): string {
    const generics = signature
      .getTypeParameters()
      .map((one) => one.getSymbol()?.name)
      .join(', ')
    const parameters = signature.getParameters().map((parameter) => {
      const node = declarationOf(parameter) as ts.ParameterDeclaration
      const optional = checker.isOptionalParameter(node)
      const label = ts.isIdentifier(node.name) ? parameter.name : 'options'
      return `${node.dotDotDotToken ? '...' : ''}${label}${optional ? '?' : ''}: ${typeOf(checker, parameter, optional)}`
    })
    return `${name}${generics ? `<${generics}>` : ''}(${parameters.join(', ')})`
  }

  function resultOf(signature: Signature): string {
    const node = (signature.declaration?.resolve() as ts.SignatureDeclaration | undefined)?.type
    return node ? print(node) : checker.typeToString(signature.getReturnType())
  }

  const type = checker.getNonNullableType(checker.getTypeOfSymbol(symbol))
  const lines = [
    ...type.getConstructSignatures().map((one) => `new ${headOf(one)}`),
    ...type.getCallSignatures().map((one) => `${headOf(one)}: ${resultOf(one)}`),
  ]
  return lines.length > 0 ? [...new Set(lines)] : [`${name}: ${typeOf(checker, symbol)}`]
}
