/** Sets up a reader's project for docs/start/tutorial.md and docs/guides/pages.md from the packages of this checkout. */

import { cp } from 'node:fs/promises'
import { join } from 'node:path'
import { link, type Project, ROOT } from '../package/support/project.ts'
import { execute } from './support.ts'

/** Stands in for `npm install`. */
export async function install(project: Project, ...names: string[]): Promise<void> {
  for (const name of names) {
    if (name === '@tanstack/react-query') await copyTanStack(project)
    else if (name !== 'resumable-bus') await link(project, name)
  }
}

/** A link would resolve to the React of test/hosts, and the page would have two. */
async function copyTanStack({ directory }: Project): Promise<void> {
  for (const name of ['@tanstack/react-query', '@tanstack/query-core']) {
    await cp(join(ROOT, 'test/hosts/node_modules', name), join(directory, 'node_modules', name), {
      recursive: true,
      filter: (path) => !/\/(src|legacy|codemods)$|\.map$/.test(path),
    })
  }
}

/** Runs the compiler that `npm install typescript` gives a reader. Rejects with its errors. */
export function typeCheck({ directory }: Project, ...args: string[]): Promise<string> {
  return execute(directory, 'node', join(ROOT, 'node_modules/typescript/bin/tsc'), ...args)
}
