/** As in TypeScript 5.9, which builds the package. TypeScript 7, which checks it, accepts only views of an `ArrayBuffer`. */
interface Crypto {
  getRandomValues<T extends ArrayBufferView>(array: T): T
}
