/** A short log takes shortcuts through the history, which must not change what it lists. */
import test from 'brittle'
import type { Drive } from '../../lib/drive.js'
import { setKnobs } from '../helpers/knobs.js'
import { IS_LONG } from '../helpers/long.js'
import { random } from '../helpers/tree.js'
import { pair } from '../helpers/two-offline.js'
import { sleep } from '../helpers/run.js'

/** With these, a folder counts as large. */
const SMALL = {
  'versions.LISTED_ENTRIES': 1,
  'versions.PAGE_ROWS': 2,
  'change-feed.PAGE_ROWS': 3,
  'change-feed.SEARCH_ROWS': 5,
}

async function work({ fs }: Drive, next: () => number): Promise<void> {
  const path = (): string => `/${next() < 0.8 ? 'large' : 'other'}/${Math.floor(next() * 30)}`
  for (let n = 0; n < 12; n++) {
    const kind = next()
    const change =
      kind < 0.6
        ? fs.writeFile(path(), String(next()))
        : kind < 0.8
          ? fs.rename(path(), path())
          : kind < 0.9
            ? fs.link(path(), path())
            : fs.rm(path())
    // Many of the names are missing or taken.
    await change.catch(() => {})
    await sleep(2)
  }
}

for (let seed = 1; seed <= (IS_LONG ? 20 : 1); seed++)
  test(`a short log of a large folder misses no newer event, also after work apart (seed ${seed})`, async (t) => {
    const group = await pair(t, { '/large/first': '', '/other/first': '' })
    const next = random(seed)
    const [desk] = group.drives
    const timesOf = async (limit: number, recursive: boolean, knobs = {}): Promise<number[]> => {
      setKnobs(t, knobs)
      return (await desk.versions('/large', { limit, recursive })).events.map(({ timeMs }) => timeMs)
    }
    const compare = async (): Promise<void> => {
      for (const limit of [1, 4, 11, 1000])
        for (const recursive of [false, true])
          t.alike(await timesOf(limit, recursive, SMALL), await timesOf(limit, recursive), `${limit} ${recursive}`)
      t.alike(await timesOf(4, true, SMALL), (await timesOf(1000, true)).slice(0, 4))
    }
    await group.settled()
    await group.apart()
    for (const drive of [...group.drives, ...group.drives]) await work(drive, next)
    await compare()
    await group.together()
    await group.settled()
    await compare()
  })
