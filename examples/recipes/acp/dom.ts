// Manual: docs/guides/acp.md

/** Appends an element. Whatever the agent sends goes into `textContent`, never into HTML. */
export function add<Tag extends keyof HTMLElementTagNameMap>(
  parent: Node,
  tag: Tag,
  properties: Partial<HTMLElementTagNameMap[Tag]> = {},
) {
  const element = parent.appendChild(document.createElement(tag))
  Object.assign(element, properties)
  return element
}
