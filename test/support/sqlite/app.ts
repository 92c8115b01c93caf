/** What an app does with the file beside its buses. */

import { expect } from 'vitest'
import type { SqliteDatabase } from '../../../src/backends/sqlite/index.ts'
import type { TestFile } from './bus.ts'
import { failing } from './database.ts'

export const withCode = (code: string) => expect.objectContaining({ code })

/** The first column of the first row. */
export function scalar(database: SqliteDatabase, sql: string): unknown {
  return Object.values(database.prepare(sql).all()[0] as object)[0]
}

/** Takes the write lock on another connection, and returns the function that releases it. */
export function lock(file: TestFile): () => void {
  const database = file.connect()
  database.exec('BEGIN IMMEDIATE')
  return () => void database.exec('COMMIT')
}

/** A connection whose writes fail while `disk.isFull`. */
export function connectFailing(file: TestFile): ReturnType<typeof failing> {
  return failing({ database: file.connect() } as Parameters<typeof failing>[0])
}

/** Gives the only event of the closed file this ID, so that a test can reach the end of a log's places. */
export function moveOnlyEvent(file: TestFile, id: number): void {
  file.change(`
    UPDATE resumable_bus_events SET place = place - 1 + ${id}, json = replace(json, '"id":1,', '"id":${id},');
    UPDATE resumable_bus_logs SET first_id = ${id}, live_id = ${id}`)
}
