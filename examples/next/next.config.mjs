// Next.js would take the repository for the root, because that has a lock file too.
export default { turbopack: { root: import.meta.dirname } }
