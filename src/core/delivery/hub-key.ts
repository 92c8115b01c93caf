/** The key of the hub, on a bus and on its subscriptions. It is global, since `import` and `require` load separate bundles. */
export const HUB: unique symbol = /* @__PURE__ */ Symbol.for('resumable-bus.hub')
