/*
 * Writes the manual's tables from the declarations. The table below `<!-- options EventBusOptions -->` has the options of the types
 * that the comment names, and the one below `<!-- members EventBus -->` has their members. The list below
 * `<!-- signatures serveSse Cursor -->` declares those functions, constructors and types.
 */

import { dirname, relative } from 'node:path'
import type { Export, Item } from './api.ts'
import { anchorsOf } from './readme.ts'

const MARKED_TABLE = /^(<!-- (options|members|signatures) (.*) -->\n)(?:\n*(?:\|.*(?:\n|$))+|(?:- `.*\n)+)?/gm

export interface Table {
  readonly page: string
  /** Of its comment in the page. */
  readonly offset: number
  readonly anchor: string
  readonly kind: 'options' | 'members' | 'signatures'
  readonly types: readonly string[]
  readonly items: readonly Item[]
}

export function findTables(pages: ReadonlyMap<string, string>, api: readonly Export[]): Table[] {
  return [...pages].flatMap(([page, text]) =>
    [...text.matchAll(MARKED_TABLE)].map(({ 2: kind, 3: names = '', index: offset }) => {
      const types = names.split(' ')
      const declared = types.flatMap((type): readonly Item[] => {
        const exported = api.find(({ name }) => name === type)
        if (!exported) throw new Error(`${page}: ${type} is not exported`)
        if (kind === 'signatures') return [exported]
        return kind === 'options' ? [...exported.options.values()] : exported.properties
      })
      const listed = declared.filter(
        ({ name, isDiscouraged }) => !isDiscouraged && /^(\w+\.)?[a-z]\w*$/i.test(name),
      )
      const items = [...new Map(listed.map((item) => [nameOf(item), item])).values()]
      if (items.length === 0) throw new Error(`${page}: ${names} has no ${kind}`)
      const anchor = [...anchorsOf(text.slice(0, offset))].at(-1) ?? ''
      return { page, offset, anchor, kind: kind as Table['kind'], types, items }
    }),
  )
}

export function withTables(page: string, text: string, tables: readonly Table[]): string {
  return text.replace(MARKED_TABLE, (_, comment, _kind, _types, offset) => {
    const table = tables.find((one) => one.page === page && one.offset === offset) as Table
    return comment + (table.kind === 'signatures' ? renderSignatures(table) : render(table, tables))
  })
}

function renderSignatures({ items }: Table): string {
  return items.flatMap((item) => item.signatures().map((line) => `- ${code(line)}\n`)).join('')
}

/** An item that several types share is described once, and the other tables link there. */
function render(table: Table, tables: readonly Table[]): string {
  const isOptions = table.kind === 'options'
  const rows: string[][] = []
  const shared = new Map<Table, string[]>()
  for (const item of table.items) {
    // Such an option only tells overloads apart.
    if (item.type() === 'never') continue
    const home = homeOf(item, tables)
    const name = `\`${nameOf(item)}\``
    if (home !== table) shared.set(home, [...(shared.get(home) ?? []), name])
    else if (isOptions)
      rows.push([name, code(item.type()), (item.isOptional ? '' : 'Required. ') + descriptionOf(item)])
    else rows.push([item.signatures().map(code).join('<br>'), descriptionOf(item)])
  }
  for (const [{ page, anchor, types, items }, names] of shared) {
    const file = page === table.page ? '' : relative(dirname(table.page), page)
    const label = names.length === items.length ? 'All others' : names.join(', ')
    rows.push([label, ...(isOptions ? [''] : []), `As in [\`${types[0]}\`](${file}#${anchor}).`])
  }
  const headers = isOptions ? ['Option', 'Type', 'Description'] : ['Member', 'Description']
  const line = (cells: string[]) => `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |\n`
  return `${line(headers)}|${'---|'.repeat(headers.length)}\n${rows.map(line).join('')}`
}

/** The table of the type that declares the item, or else the longest one that has it. */
function homeOf({ location, owner = '' }: Item, tables: readonly Table[]): Table {
  const holders = tables.filter(({ items }) => items.some((item) => item.location === location))
  const [longest] = [...holders].sort((a, b) => b.items.length - a.items.length)
  return holders.find(({ types }) => types.includes(owner)) ?? (longest as Table)
}

function nameOf({ name }: Item): string {
  return name.slice(name.indexOf('.') + 1)
}

function code(text: string): string {
  return text.includes('`') ? `\`\` ${text} \`\`` : `\`${text}\``
}

/** The first paragraph, with a list that follows it. */
function descriptionOf({ hover }: Item): string {
  const [first = ''] = hover.replace(/\n+- /g, '<br>• ').split('\n\n')
  return first.replace(/\s+/g, ' ').replace(/\{@link (\S+) ?\}/g, '`$1`')
}
