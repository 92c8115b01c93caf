/**
 * Shows a sum. If a server has rendered the page, it has sent the state along, and the store goes on from there. With
 * `data-stores`, it shows the sums of so many stores, in React's strict mode.
 */

import { createElement, StrictMode } from 'react'
import { createRoot, hydrateRoot } from 'react-dom/client'
import { createStore } from '../../src/extensions/state/index.ts'
import { type Sum, sum } from '../support/state/sum.ts'
import { SumView } from './sum-view.ts'

const root = document.querySelector('main') as HTMLElement
const count = Number(root.dataset.stores ?? 0)
const taken: { initial: Sum; lastEventId: string } | null = JSON.parse(root.dataset.taken ?? 'null')
const sumView = (key?: number) => {
  const store = createStore('/events', { ...sum, ...taken })
  return createElement(SumView, { key, store, initial: taken?.initial ?? sum.initial })
}

if (taken) hydrateRoot(root, sumView())
else if (count) {
  const views = Array.from({ length: count }, (_, key) => sumView(key))
  createRoot(root).render(createElement(StrictMode, null, views))
} else createRoot(root).render(sumView())
