/* `resumable-bus/testing`: property tests of the replay invariants, for any test runner. Requires `fast-check`. */

export { type BusFactory, type BusParameters, checkBus } from './check-bus.ts'
export { type ConsumerSubject, checkConsumer } from './check-consumer.ts'
export { checkEndpoint, type EndpointFactory, type EndpointParameters } from './check-endpoint.ts'
export { type Fault, type FaultyFetchOptions, faultyFetch, type RequestHandler } from './faulty-fetch.ts'
export type { EndpointHandler } from './handlers.ts'
export { assertReplayInvariants, type ReceivedFrame, type ReplayOptions } from './invariants.ts'
export type { CheckParameters } from './property.ts'
export {
  type BusScenario,
  type BusStep,
  busScenarios,
  type FaultPlanOptions,
  faultPlans,
} from './scenarios.ts'
export type { ViolationCode } from './violation.ts'
