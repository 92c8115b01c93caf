/*
 * In the manual, `<!-- options EventBusOptions -->` above a table says which types it describes. The first column has the names
 * of the options, and the second their defaults.
 */

import { describe, expect, test } from 'vitest'
import { type Item, readSourceApi } from './support/api.ts'
import { readPages } from './support/readme.ts'

interface Row {
  readonly page: string
  readonly types: readonly string[]
  readonly names: readonly string[]
  readonly defaultText: string
}

const TABLE =
  /^(?:<!-- options (.*) -->\n)?\| (?:Option|Limit|Parameter) \| Default \|.*\n.*\n((?:\|.*\n)+)/gm

const rows: Row[] = [...(await readPages())].flatMap(([page, text]) =>
  [...text.matchAll(TABLE)].flatMap(([, types, body = '']) =>
    body
      .trimEnd()
      .split('\n')
      .map((line) => {
        const [, names = '', defaultText = ''] = line.split('|')
        return {
          page,
          types: types?.split(' ') ?? [],
          names: [...names.matchAll(/`(\w+)`/g)].map(([, name]) => name as string),
          defaultText: defaultText.trim(),
        }
      }),
  ),
)

const api = readSourceApi()

function declarationsOf({ types }: Row, name: string): Item[] {
  return api.filter((one) => types.includes(one.name)).flatMap((one) => one.options.get(name) ?? [])
}

/** The number or literal at the start of a text, as code would write it. */
function valueAtStart(text: string): string | undefined {
  const [, value] = /^`?(\d[\d,]*(?: [KMG]iB)?|true\b|false\b|'[^']*')/.exec(text) ?? []
  return value?.replaceAll(',', '')
}

describe('the option tables of the manual', () => {
  test('have only options that are declared', () => {
    const unknown = rows.flatMap((row) =>
      row.names
        .filter((name) => declarationsOf(row, name).length === 0)
        .map((name) => `${row.page}: ${name}`),
    )
    expect(rows.length).toBeGreaterThan(100)
    expect(unknown).toEqual([])
  })

  test('have every option, in the table of its own type or of one that shares it', () => {
    const listed = new Set(
      rows
        .flatMap((row) => row.names.flatMap((name) => declarationsOf(row, name)))
        .map((one) => one.location),
    )
    const missing = api
      .flatMap((one) => [...one.options.values()])
      .filter(({ location, isDiscouraged }) => !isDiscouraged && !listed.has(location))
    expect(missing.map(({ name, location }) => `${location} ${name}`)).toEqual([])
  })

  test('give the defaults that the hover text gives', () => {
    const different = rows.flatMap((row) =>
      row.names
        .flatMap((name) => declarationsOf(row, name))
        .filter(({ hover }) => {
          const [, inHover = ''] = hover.replace(/\s+/g, ' ').split('Default: ')
          return row.defaultText !== '' && valueAtStart(row.defaultText) !== valueAtStart(inHover)
        })
        .map(({ name, location }) => `${location} ${name} has ${row.defaultText} in ${row.page}`),
    )
    expect(different).toEqual([])
  })
})
