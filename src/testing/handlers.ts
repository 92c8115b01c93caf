/* The types of the handlers that `checkEndpoint` takes. They must also compile in a program without Node's types. */

import type { RequestHandler } from './faulty-fetch.ts'

/** The union of Node's modules. An import of `node:http` would be an error without `@types/node`. */
type BuiltinModule = typeof globalThis extends {
  process: { getBuiltinModule: { (id: never): infer Module; (id: string): unknown } }
}
  ? Module
  : never

/** The type of a built-in module that has this export, or `any` without Node's types. */
export type ModuleWith<Name extends string> = [Extract<BuiltinModule, Record<Name, unknown>>] extends [never]
  ? // biome-ignore lint/suspicious/noExplicitAny: every Node handler has to be assignable
    any
  : Extract<BuiltinModule, Record<Name, unknown>>

export type NodeRequest = ModuleWith<'IncomingMessage'>['IncomingMessage']['prototype']
export type NodeResponse = InstanceType<ModuleWith<'IncomingMessage'>['ServerResponse']>
export type NodeHandler = (req: NodeRequest, res: NodeResponse) => unknown

/**
 * A fetch handler or a Node handler.
 *
 * In a plain union of the two, the parameter of `(request) => …` would have no type. TypeScript infers parameters from the
 * signatures that have enough of them, and skips a member if these differ in their type parameters. So the second member
 * only accepts Node handlers, and the third only types the parameters of `(req, res) => …`.
 */
export type EndpointHandler =
  | RequestHandler
  | (NodeHandler & (<_>(req: NodeRequest, res: NodeResponse) => unknown))
  | (NodeHandler & (<_>(req: NodeRequest) => unknown))
