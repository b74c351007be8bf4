import test from 'brittle'
import { Pool } from '../../lib/util/pool.js'
import { codeOf } from '../helpers/scratch.js'

const { signal } = new AbortController()

test('a pool serves its callers in order, also after a failure', async (t) => {
  const pool = new Pool(['only'], 10)
  const events: string[] = []
  const uses = [1, 2, 3].map((n) =>
    pool.use(signal, async (item) => {
      events.push(`${n} takes ${item}`)
      await Promise.resolve()
      events.push(`${n} returns it`)
      if (n === 1) throw new Error('failed')
    }),
  )
  const outcomes = await Promise.allSettled(uses)
  t.alike(
    outcomes.map(({ status }) => status),
    ['rejected', 'fulfilled', 'fulfilled'],
  )
  t.alike(
    events,
    [1, 2, 3].flatMap((n) => [`${n} takes only`, `${n} returns it`]),
  )
})

test('the queue of a pool is bounded, and a caller that gives up leaves it', async (t) => {
  const pool = new Pool(['only'], 1)
  let release!: () => void
  const first = pool.use(signal, () => new Promise<void>((resolve) => (release = resolve)))
  const impatient = new AbortController()
  const second = codeOf(() => pool.use(impatient.signal, async () => t.fail('it has given up')))
  t.is(await codeOf(() => pool.use(signal, async () => {})), 'EBUSY')
  impatient.abort()
  t.is(await second, 'EINTR')
  const third = pool.use(signal, async (item) => item)
  release()
  await first
  t.is(await third, 'only')
})
