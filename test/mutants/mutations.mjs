/* The changes that can be made to a source file, and a version of that file in which any of them can be switched on. */

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import * as ts from 'typescript/ast'
import { API } from 'typescript/sync'

export const ROOT = join(import.meta.dirname, '../..')

const OPERATORS = { '<': '<=', '<=': '<', '>': '>=', '>=': '>', '+': '-', '-': '+', '*': '/', '%': '*' }
const ASSIGNMENTS = { '+=': '-=', '-=': '+=', '??=': '=', '||=': '=', '++': '--', '--': '++' }
const EQUALITIES = { '===': '!==', '!==': '===' }
/** The value with which an operand has no effect. */
const NEUTRAL = { '&&': 'true', '||': 'false', '??': 'undefined' }

/**
 * All changes to one file: `{ file, line, start, end, text, kind }`, where `text` replaces the expression in that range. A change of the
 * kind `value` still evaluates that expression, so a test in which the two values never differ need not run.
 *
 * Code that runs while a module loads is left out, since a change cannot be switched on there.
 */
export function mutantsOf(file) {
  const source = readFileSync(join(ROOT, file), 'utf8')
  using api = new API()
  const tree = api.createSourceFile(file, source).sourceFile
  const mutants = new Map()
  const forced = new Set()

  function add(node, kind, text, more) {
    const [start, end] = [node.getStart(), node.end]
    const line = tree.getLineAndCharacterOfPosition(start).line + 1
    if (node.getText() === text || !ts.findAncestor(node, runsLater)) return
    mutants.set(`${start} ${end} ${text}`, { file, line, start, end, text, kind, ...more })
  }
  const edit = (node, part, text) =>
    source.slice(node.getStart(), part.getStart()) + text + source.slice(part.end, node.end)

  function force(node, ...values) {
    const inner = withoutParentheses(node)
    forced.add(inner)
    for (const value of values) {
      // Dropping each operand covers this.
      if (NEUTRAL[operatorOf(inner)] !== value) add(inner, 'value', value)
    }
  }

  function visitBinary(node) {
    const { left, right, operatorToken } = node
    const operator = operatorOf(node)
    // Outside a condition, the right side of `&&` is a result, for which any truthy value is not as good as another.
    if (operator === '&&' && !forced.has(node) && !operatorOf(right) && !ts.isPrefixUnaryExpression(right)) {
      force(left, 'true')
      add(right, 'code', 'true')
    } else if (NEUTRAL[operator]) for (const operand of [left, right]) force(operand, NEUTRAL[operator])
    else if (OPERATORS[operator]) {
      const tokenRange = [operatorToken.getStart(), operatorToken.end]
      const operators = [operator, OPERATORS[operator]]
      add(node, 'operator', edit(node, operatorToken, operators[1]), { tokenRange, operators })
    } else if (ASSIGNMENTS[operator]) add(node, 'code', edit(node, operatorToken, ASSIGNMENTS[operator]))
    else if (EQUALITIES[operator] && !forced.has(node)) force(node, 'true', 'false')
  }

  function visit(node) {
    if (ts.isTypeNode(node) || ts.isImportDeclaration(node) || ts.isInterfaceDeclaration(node)) return
    if (ts.isBinaryExpression(node)) visitBinary(node)
    else if (ts.isPrefixUnaryExpression(node) || ts.isPostfixUnaryExpression(node)) {
      const operator = ts.tokenToString(node.operator)
      if (operator === '!' && !forced.has(node)) force(node, 'true', 'false')
      else if (ASSIGNMENTS[operator])
        add(node, 'code', node.getText().replace(operator, ASSIGNMENTS[operator]))
    } else if (ts.isNumericLiteral(node) && node.parent.name !== node)
      add(node, 'value', `${node.getText()} + 1`)
    else if (node.kind === ts.SyntaxKind.TrueKeyword) add(node, 'value', 'false')
    else if (node.kind === ts.SyntaxKind.FalseKeyword) add(node, 'value', 'true')
    else if (ts.isIfStatement(node)) force(node.expression, 'true', 'false')
    else if (ts.isConditionalExpression(node)) force(node.condition, 'true', 'false')
    else if (ts.isWhileStatement(node)) force(node.expression, 'false')
    else if (ts.isExpressionStatement(node) && !/^super\(/.test(node.getText()))
      add(node.expression, 'code', 'undefined')
    else if (ts.isReturnStatement(node) && node.expression) add(node.expression, 'code', 'undefined')
    else if (ts.isArrowFunction(node) && !ts.isBlock(node.body)) add(node.body, 'code', 'undefined')
    node.forEachChild(visit)
  }
  visit(tree)
  return [...mutants.values()]
}

const operatorOf = (node) => node.operatorToken?.getText()
const withoutParentheses = (node) =>
  ts.isParenthesizedExpression(node) ? withoutParentheses(node.expression) : node
const runsLater = (node) => ts.isFunctionLike(node) || ts.isPropertyDeclaration(node)

/** The source with a switch for each of these changes, which have an `id`. `switches.mjs` has the functions that it calls. */
export function withSwitches(source, mutants) {
  // An outer expression comes first, and at the same range a change of code, which decides whether the others are evaluated.
  const order = ['code', 'value', 'operator']
  const rest = mutants.toSorted(
    (a, b) => a.start - b.start || b.end - a.end || order.indexOf(a.kind) - order.indexOf(b.kind),
  )

  function textOf(from, to) {
    let text = ''
    while (rest[0] && rest[0].end <= to) {
      const mutant = rest.shift()
      text += source.slice(from, mutant.start) + switchOf(mutant)
      from = mutant.end
    }
    return text + source.slice(from, to)
  }

  function switchOf({ id, kind, start, end, text, tokenRange, operators }) {
    if (kind === 'code') return `mutants.pass(mutants.isOn(${id}) ? (${text}) : (${textOf(start, end)}))`
    if (kind === 'value') return `mutants.choose(${id}, (${textOf(start, end)}), ${text})`
    const operands = `${textOf(start, tokenRange[0])}, ${textOf(tokenRange[1], end)}`
    return `mutants.apply(${id}, ${operands}, ${operators.map((operator) => `(a, b) => a ${operator} b`)})`
  }
  return textOf(0, source.length)
}

/** Where a change is, and its line with the change in braces. */
export function describe({ file, line, start, end, text }) {
  const source = readFileSync(join(ROOT, file), 'utf8')
  const lineStart = source.lastIndexOf('\n', start) + 1
  const change = `{ ${source.slice(start, end)} → ${text} }`
  const shown = source.slice(lineStart, start) + change + source.slice(end, source.indexOf('\n', end))
  return `${file}:${line}  ${shown.replace(/\s+/g, ' ').trim()}`
}
