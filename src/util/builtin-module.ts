/** One of Node's modules, if the runtime has it. It is not imported, so that the code loads anywhere and bundlers do not follow it. */
export function builtinModule<Module>(id: string): Module | undefined {
  const runtime = globalThis as { process?: { getBuiltinModule?(id: string): unknown } }
  try {
    return runtime.process?.getBuiltinModule?.(id) as Module | undefined
  } catch {
    // Edge runtimes have a `process` whose methods throw.
    return undefined
  }
}
