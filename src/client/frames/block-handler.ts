export interface BlockHandler {
  /**
   * Called with each block that has an id or data. A block with an id and no data is a cursor block whatever its name: the event
   * is `cursor`, and the data empty.
   */
  onBlock(id: string | undefined, event: string | undefined, data: string): void
  /** Called with a block that has more data than allowed. `data` is its beginning, or all of it. */
  onTooLarge(id: string | undefined, event: string | undefined, data: string): void
  onComment(comment: string): void
  onRetry(ms: number): void
}
