import { type Declaration, getCombinedModifierFlags, ModifierFlags } from 'typescript/ast'
import { API, type Checker, SymbolFlags, type Symbol as TsSymbol } from 'typescript/sync'

/** The compiler runs in a child process, which ends with this one. */
export const api = new API()

export const declarationOf = (symbol: TsSymbol): Declaration | undefined => symbol.declarations[0]?.resolve()

export const exportsOf = (checker: Checker, path: string): readonly TsSymbol[] =>
  checker.getExportsOfModule(checker.getSymbolOfSourceFile(path) as TsSymbol)

export const targetOf = (checker: Checker, symbol: TsSymbol): TsSymbol =>
  symbol.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol

export const isHidden = (node: Declaration): boolean =>
  (getCombinedModifierFlags(node) & ModifierFlags.NonPublicAccessibilityModifier) !== 0
