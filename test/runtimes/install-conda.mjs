/**
 * Installs the servers and the tools that the tests use, from conda-forge, into `node_modules` beside this file. Those
 * that are there already stay. Without conda it installs nothing, and the tests say what they miss.
 *
 *   node test/runtimes/install-conda.mjs [name …]    such as redis-8 or valkey; by default all that package.json names
 *
 * PROGRAMS_FOLDER names another destination.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'

const { servers, tools } = JSON.parse(readFileSync(join(import.meta.dirname, 'package.json'), 'utf8'))
const { PROGRAMS_FOLDER = join(import.meta.dirname, 'node_modules') } = process.env
const folderOf = (...path) => join(PROGRAMS_FOLDER, ...path)

const programs = Object.entries({ ...servers, ...tools }).map(([name, spec]) => ({
  name,
  spec,
  folder: folderOf('.servers', name),
  binary: spec.split('=')[0].replace('postgresql', 'postgres'),
}))

function programNamed(name) {
  const program = programs.find((one) => one.name === name)
  if (!program) throw new Error(`unknown program ${name}; available: ${namesOf(programs)}`)
  return program
}

const namesOf = (list) => list.map(({ name }) => name).join(', ')

const wanted = process.argv.length > 2 ? process.argv.slice(2).map(programNamed) : programs
const missing = wanted.filter(({ folder, binary }) => !existsSync(join(folder, 'bin', binary)))
const conda = ['micromamba', 'mamba', 'conda'].find((name) => !spawnSync(name, ['--version']).error)

if (missing.length > 0 && !conda) {
  console.error(`${namesOf(missing)}: not installed, since there is no micromamba, mamba or conda`)
} else {
  for (const { folder, spec } of missing) {
    // An interrupted installation may have left a part.
    rmSync(folder, { recursive: true, force: true })
    const source = ['-c', 'conda-forge', '--override-channels', spec]
    execFileSync(conda, ['create', '-y', '-q', '-p', folder, ...source], { stdio: 'inherit' })
  }
}
