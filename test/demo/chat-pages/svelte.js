import { mount, unmount } from 'svelte'
import Chat from './Chat.svelte'

export function show(target) {
  const chat = mount(Chat, { target })
  return () => unmount(chat)
}
