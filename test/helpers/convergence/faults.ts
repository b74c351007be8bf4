/** Scripts after which two devices of release 1.0 have different trees, by their family in exhaustive.ts. */
export const RELEASED_FAULTS = {
  exchanges: '1 write f, 2 mv tmp f, 1 rm tmp',
  backups: '2 mv 0 g, 1 mv f~ g, 2 rm g',
}
