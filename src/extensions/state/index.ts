export type { Snapshot } from '../snapshot/snapshot.ts'
export { createProjection, type Projection } from './projection.ts'
export type { ProjectionOptions } from './projection-options.ts'
export { createStore, type StateStore, type StoreOptions, type StoreStatus } from './store.ts'
