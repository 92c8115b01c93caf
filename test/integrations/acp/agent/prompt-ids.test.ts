import { expect, test } from 'vitest'
import { flush, SETUPS } from '../support/deployment.ts'
import { SESSION, textBlock } from '../support/model-agent.ts'
import { deploy } from '../support/scenes.ts'

test.each(SETUPS)(
  'prompts without a reply stay whole and apart in version $version over $transport',
  async (setup) => {
    const { site, agent } = deploy(setup)
    const page = await site.create()
    const watcher = await site.join()
    for (const blocks of [['Delete it'], ['Keep it', ', please']]) {
      void page.request('session/prompt', { sessionId: SESSION, prompt: blocks.map(textBlock) })
      await flush()
      agent.finish('cancelled')
      await flush()
    }
    for (const { text, view } of [watcher, await site.reload(page)]) {
      expect(text).toBe('[Delete it][Keep it, please]')
      expect(view.session(SESSION).timeline[0].id).toMatch(
        setup.version === 1 ? /^resumable-bus-\w+$/ : /^u1$/,
      )
    }
  },
)
