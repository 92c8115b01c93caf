/** To be called after each insertion. Deletes the first key, in insertion order, if there are more than `maxSize`. */
export function evictOldest<Key>(collection: Set<Key> | Map<Key, unknown>, maxSize: number): void {
  if (collection.size > maxSize) collection.delete(collection.keys().next().value as Key)
}
