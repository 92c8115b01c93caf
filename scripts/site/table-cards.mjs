/* A markdown-it plugin that marks wide tables and labels their cells, so that the theme can show each row as a card on a phone. */

/** About as many characters as a row can have on a phone without wrapping. */
const MAX_NARROW_LENGTH = 36

const textOf = ({ children }) => children.map(({ content }) => content).join('')

export function tableCards(md) {
  md.core.ruler.push('table_cards', ({ tokens }) => {
    let table
    let labels
    let row
    for (const [at, token] of tokens.entries()) {
      if (token.type === 'table_open') [table, labels] = [token, []]
      if (token.type === 'tr_open') row = []
      if (token.type !== 'th_open' && token.type !== 'td_open') continue
      const text = textOf(tokens[at + 1])
      if (token.type === 'th_open') labels.push(text)
      else token.attrSet('data-label', labels[row.length])
      row.push(text)
      if (row.join('   ').length > MAX_NARROW_LENGTH) table.attrSet('class', 'cards')
    }
  })
  // VitePress's own rule drops the table's attributes.
  md.renderer.rules.table_open = (tokens, at) =>
    `<table tabindex="0"${md.renderer.renderAttrs(tokens[at])}>\n`
}
