/** The notices of early headers, an ignored cursor and an object as an SSE field. No example or recipe may cause one. */
const NOTICE = /resumable-bus: (the status and headers|the option id is ignored|an object was passed).*/

export function assertNoNotice(output: string): void {
  const notice = NOTICE.exec(output)
  if (notice) throw new Error(`the program printed "${notice[0]}"`)
}
