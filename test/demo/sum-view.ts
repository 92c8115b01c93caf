/** A state that is shown in two places, with React as the manual says. A mixture of two states would show. */

import { createElement, Fragment, useSyncExternalStore } from 'react'
import type { StateStore } from '../../src/extensions/state/index.ts'
import type { Sum } from '../support/state/sum.ts'

interface Props {
  readonly store: StateStore<Sum>
  /** What a server has rendered. */
  readonly initial: Sum
}

const useSum = ({ store, initial }: Props) =>
  useSyncExternalStore(store.subscribe, store.getSnapshot, () => initial)

const Count = (props: Props) => useSum(props).count
const Hash = (props: Props) => useSum(props).hash

export const SumView = (props: Props) =>
  createElement(Fragment, null, createElement(Count, props), ':', createElement(Hash, props))
