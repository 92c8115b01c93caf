/** Keeps the text of an input across a reload of this tab, together with a prompt that has left the input but is still waiting. */
export function keepDraft(input) {
  const key = `draft ${location.pathname}`
  let waiting = ''
  const save = () => sessionStorage.setItem(key, [waiting, input.value].filter(Boolean).join('\n'))
  input.value = sessionStorage.getItem(key) ?? input.value
  input.addEventListener('input', save)
  return {
    get isWaiting() {
      return waiting !== ''
    },
    /** Call this after each change of the input by a script, too. */
    setWaiting(text) {
      waiting = text
      save()
    },
  }
}
