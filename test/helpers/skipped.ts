/** Under `npm test`, a test that ends with this error counts as skipped, and the message says why (test/load.ts). */
export class Skipped extends Error {}
