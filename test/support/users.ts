let count = 0

/** A process remembers its disconnects, so each test needs users of its own. */
export const newUser = () => `user ${++count}`
