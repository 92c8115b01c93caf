/* The changes that can be made to a source file, and the probes that tell which tests reach each. */

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import ts from 'typescript'

export const ROOT = join(import.meta.dirname, '../..')

const OPERATORS = {
  '<': ['<='],
  '<=': ['<'],
  '>': ['>='],
  '>=': ['>'],
  '===': ['!=='],
  '!==': ['==='],
  '&&': ['||'],
  '||': ['&&'],
  '??': ['&&'],
  '+': ['-'],
  '-': ['+'],
  '*': ['/'],
  '%': ['*'],
  '+=': ['-='],
  '-=': ['+='],
  '??=': ['='],
  '++': ['--'],
  '--': ['++'],
}

/** All changes to one file: `{ file, line, start, end, text, probe }`, where `text` replaces that range. */
export function mutantsOf(file) {
  const source = readFileSync(join(ROOT, file), 'utf8')
  const tree = ts.createSourceFile(file, source, ts.ScriptTarget.ES2022, true)
  const mutants = []
  const lineAt = (position) => tree.getLineAndCharacterOfPosition(position).line + 1
  const replace = (node, text, start = node.getStart(tree), end = node.end) =>
    mutants.push({ file, line: lineAt(start), start, end, text, probe: probeOf(node) })
  const force = (condition) => {
    replace(condition, 'true')
    replace(condition, 'false')
  }
  const visit = (node) => {
    if (ts.isTypeNode(node) || ts.isImportDeclaration(node) || ts.isInterfaceDeclaration(node)) return
    if (ts.isBinaryExpression(node)) {
      for (const text of OPERATORS[node.operatorToken.getText(tree)] ?? []) replace(node.operatorToken, text)
    } else if (ts.isPrefixUnaryExpression(node) || ts.isPostfixUnaryExpression(node)) {
      const { start, end, operand } = { start: node.getStart(tree), end: node.end, operand: node.operand }
      const operator = ts.tokenToString(node.operator)
      if (operator === '!') replace(node, operand.getText(tree))
      for (const text of operator === '!' ? [] : (OPERATORS[operator] ?? [])) {
        const at = ts.isPrefixUnaryExpression(node) ? start : end - operator.length
        replace(node, text, at, at + operator.length)
      }
    } else if (ts.isNumericLiteral(node)) replace(node, `(${node.getText(tree)} + 1)`)
    else if (node.kind === ts.SyntaxKind.TrueKeyword) replace(node, 'false')
    else if (node.kind === ts.SyntaxKind.FalseKeyword) replace(node, 'true')
    else if (ts.isIfStatement(node)) force(node.expression)
    else if (ts.isConditionalExpression(node)) force(node.condition)
    else if (ts.isWhileStatement(node)) replace(node.expression, 'false')
    else if (ts.isExpressionStatement(node) && !/^super\b/.test(node.getText(tree))) replace(node, ';')
    else if (ts.isReturnStatement(node) && node.expression) replace(node.expression, 'undefined')
    else if (node.questionDotToken)
      replace(node.questionDotToken, ts.isPropertyAccessExpression(node) ? '.' : '')
    ts.forEachChild(node, visit)
  }
  visit(tree)
  // `a?.[0]` and `a?.()` lose the question mark alone, and a return of nothing is no change.
  return mutants.filter(({ start, end, text }) => source.slice(start, end) !== text)
}

/** The innermost statement or arrow function body around a node. Undefined outside of functions, where every test counts. */
function probeOf(node) {
  for (let at = node; at.parent; at = at.parent) {
    const range = { start: at.getStart(), end: at.end }
    if (ts.isClassElement(at) || ts.isSourceFile(at.parent)) return undefined
    if (ts.isArrowFunction(at.parent) && at.parent.body === at)
      return { ...range, open: '(', separator: ',', close: ')' }
    // Braces would change the scope of a declaration.
    if (ts.isVariableStatement(at)) return { ...range, open: '', separator: ';', close: '' }
    if (ts.isStatement(at)) return { ...range, open: '{', separator: ';', close: '}' }
  }
}

export const probeName = ({ file, probe }) => probe && `${file}:${probe.start}:${probe.end}`

/** The source of a file, with a call of `reachProbe` at the probe of each of its mutants. */
export function withProbes(code, mutants) {
  const probes = new Map(
    mutants.filter(({ probe }) => probe).map((mutant) => [probeName(mutant), mutant.probe]),
  )
  const insertions = [...probes].flatMap(([name, { start, end, open, separator, close }]) => [
    // At one position, an outer probe opens first and closes last.
    { at: start, order: code.length - end, text: `${open}reachProbe('${name}')${separator}` },
    { at: end, order: -1 - start, text: close },
  ])
  return insertions
    .sort((a, b) => b.at - a.at || b.order - a.order)
    .reduce(
      (text, insertion) => text.slice(0, insertion.at) + insertion.text + text.slice(insertion.at),
      code,
    )
}

/** Where a change is, and its line with the change in braces. */
export function describe({ file, line, start, end, text }) {
  const source = readFileSync(join(ROOT, file), 'utf8')
  const before = source.slice(0, start)
  const column = start - before.lastIndexOf('\n')
  const lineStart = before.lastIndexOf('\n') + 1
  const lineEnd = source.indexOf('\n', end)
  const old = source.slice(start, end).replace(/\s+/g, ' ')
  const shown = `${source.slice(lineStart, start)}{ ${old} → ${text} }${source.slice(end, lineEnd)}`
  return `${file}:${line}:${column}  ${shown.trim()}`
}
