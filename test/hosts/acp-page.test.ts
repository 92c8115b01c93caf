/** The page of docs/guides/acp.md with a scripted agent. test/agents/page.test.ts plays the same scenes with real ones. */

import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { conversationOf, describeGuidePage, eventually, playScenes, send, statusOf } from './acp-page.ts'

describeGuidePage('turns', (startPage) => {
  describe.each([1, 2])('in version %i', (version) => {
    const start = () => startPage(version)

    test('allows, rejects, stops, and survives reloads and a restart', async () => playScenes(await start()))

    test('a dialog takes no click at the moment when it appears', async () => {
      const tab = await (await start()).openTab()
      await tab.getByLabel('Mode').selectOption('default')
      await tab.evaluate(() =>
        new MutationObserver(() => {
          const button = document.querySelector('[role=dialog] button')
          if (button) document.body.dataset.atFirst ??= getComputedStyle(button).pointerEvents
        }).observe(document.body, { childList: true, subtree: true }),
      )
      await send(tab, 'touch say cat')
      await tab.getByRole('button', { name: 'Allow' }).click()
      await statusOf(tab).toBe('Done.')
      expect(await tab.getAttribute('body', 'data-at-first')).toBe('none')
    })

    test('says why initialize has failed', async () => {
      const { cwd, openTab } = await start()
      await writeFile(join(cwd, 'keyless'), '')
      await statusOf(await openTab()).toMatch(/no API key.*Reload/)
    })

    test('recovers from an exit and a failed load, and forgets the session at logout', async () => {
      const { cwd, openTab } = await start()
      const tab = await openTab()
      await send(tab, 'say <i>')
      await statusOf(tab).toBe('Done.')
      await writeFile(join(cwd, 'locked'), '')
      await send(tab, 'exit')
      await tab.getByRole('button', { name: 'Reload' }).click()
      await statusOf(tab).toContain('could not be opened: locked')
      await rm(join(cwd, 'locked'))
      await tab.getByRole('button', { name: 'Retry' }).click()
      await eventually(() => conversationOf(tab)).toEqual(['say <i>', '<i>1 <i>2 <i>3'])

      await tab.evaluate("import('/client.js').then(({ logOut }) => logOut())")
      await statusOf(tab).toContain('not connected')
      expect([await tab.evaluate(() => sessionStorage.length), await conversationOf(tab)]).toEqual([0, []])
    })
  })
})
