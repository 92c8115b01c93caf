/** The rooms and the state of each: its latest messages. Shared by the servers and the page. */

export const ROOMS = ['general', 'imports', 'backups']
export const MAX_NAME_LENGTH = 24
export const MAX_TEXT_LENGTH = 280
const MAX_MESSAGES = 50

export const chat = {
  initial: [],
  reduce: (messages, { data }) => [...messages, data].slice(-MAX_MESSAGES),
}

export const isValid = (text, maxLength) => Boolean(text?.trim()) && text.length <= maxLength
