/** Finds a name for a second item, such as a copy. */
import { hasCode, hasStatus } from './api.js'
import { withSuffix } from './places.js'

const MAX_COPIES = 1000

/** Calls `create` with 'a (copy).txt', 'a (copy 2).txt' and so on, until one is free. Returns that place. */
export async function underFreeName(taken: string, create: (place: string) => Promise<unknown>): Promise<string> {
  for (let n = 1; ; n++) {
    const place = withSuffix(taken, n === 1 ? 'copy' : `copy ${n}`)
    try {
      await create(place)
      return place
    } catch (error) {
      if (n === MAX_COPIES || !(hasStatus(error, 412) || hasCode(error, 'EEXIST'))) throw error
    }
  }
}
