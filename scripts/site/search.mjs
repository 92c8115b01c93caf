/* The options of VitePress's local search. It sends these functions to the browser as text, so they must be self-contained. */

export const miniSearch = {
  options: {
    /** A compound such as `real-time` or `maxSubscribers` counts both as its parts and as one word. */
    tokenize(html) {
      // "Logging out" has nothing to do with logs.
      const text = html.replace(/&\w+;/g, ' ').replace(/\b(log|sign)\w*[ -]?out\b/gi, 'logout')
      return (text.match(/\w+([-.]\w+)*/g) ?? []).flatMap((word) => {
        const parts = word.split(/[-._]|(?<=[a-z])(?=[A-Z][a-z])/)
        return parts.length > 1 ? [...parts, parts.join('')] : parts
      })
    },
    /** Drops filler words and endings, so that "how to test" finds "Testing". */
    processTerm(term) {
      const word = term.toLowerCase()
      const fillers =
        'a after an and are can do does every for from how i in is it many much my of on or the to too vs what when why with'
      if (word === '' || fillers.split(' ').includes(word)) return null
      return word
        .replace(/(?<=...)ies$/, 'y')
        .replace(/(?<=..[^su])s$/, '')
        .replace(/(?<=...)(ing|ed|ent|enc[ey])$/, '')
        .replace(/(?<=...)e$/, '')
        .replace(/(?<=..)([gnpt])\1$/, '$1')
    },
  },
  searchOptions: {
    boost: { title: 2.5, titles: 1, text: 1 },
    // Nearly every page has these words, so they must not outweigh the rest of a query.
    boostTerm: (term) => (/^(event|bus|pag|server|client|user|stream|not)$/.test(term) ? 0.4 : 1),
    fuzzy: (term) => (term.length > 5 ? 0.15 : 0),
    /** Guides come first, then the reference, and last the files outside the manual. */
    boostDocument(id, _term, { titles }) {
      const weight = titles.length === 0 ? 1.4 : 1 // a page's introduction says what the page is about
      if (/\/docs\/reference\//.test(id)) return 0.8 * weight
      return /\/docs\/|\/notifications\/#|^(\/[^/]*)?\/#/.test(id) ? weight : 0.2
    },
  },
}
