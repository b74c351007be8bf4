/** Set by `npm run test:long`, which repeats tests with more seeds and larger sizes, and adds the slowest ones. */
export const IS_LONG = Boolean(process.env.LONG)

/** The mount drivers with which a feature is tested. The other tiers test fuse-native in posix/drivers. */
export const DRIVERS = IS_LONG ? (['kernel', 'fuse-native'] as const) : (['kernel'] as const)
