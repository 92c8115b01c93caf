import { fieldsOf } from '../../messages.ts'

/**
 * Recognizes a version 1 agent's echo of the prompts of a turn. An agent may split or join their blocks, so text is compared as one
 * string without whitespace, and other blocks by their type.
 */
export class PromptEcho {
  #text = ''
  readonly #otherTypes: unknown[] = []

  expect(block: unknown): void {
    const { type, text } = fieldsOf(block)
    if (type === 'text' && typeof text === 'string') this.#text += withoutWhitespace(text)
    else this.#otherTypes.push(type)
  }

  /** True if the block is the next part of the echo. */
  consume(block: unknown): boolean {
    const { type, text } = fieldsOf(block)
    if (type !== 'text' || typeof text !== 'string') {
      const index = this.#otherTypes.indexOf(type)
      if (index >= 0) this.#otherTypes.splice(index, 1)
      return index >= 0
    }
    const echoed = withoutWhitespace(text)
    if (!this.#text.startsWith(echoed)) return false
    this.#text = this.#text.slice(echoed.length)
    return true
  }
}

function withoutWhitespace(text: string): string {
  return text.replace(/\s+/g, '')
}
