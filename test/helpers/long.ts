/** Set by `npm run test:long`, which repeats tests with more seeds and larger sizes, and adds the slowest ones. */
export const IS_LONG = Boolean(process.env.LONG)
