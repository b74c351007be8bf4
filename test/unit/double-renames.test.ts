/** Which lookups get ESTALE so that the kernel does not complete a rename by itself. */
import test from 'brittle'
import { DoubleRenames } from '../../mount/double-renames.js'

const [THREAD, DIR, JOB, NEXT_JOB, REPLACED] = [7, 2, 10, 11, 12]

function kernel() {
  const known = new Set([JOB, NEXT_JOB, REPLACED])
  let drain = () => {}
  const renames = new DoubleRenames(
    () =>
      new Promise((resolve) => {
        drain = resolve
      }),
    (ino) => known.has(ino),
  )
  return {
    known,
    renames,
    isStale: (name: string, ino: number) => renames.mustRetry(THREAD, DIR, Buffer.from(name), ino),
    settle: async () => {
      drain()
      await Promise.resolve()
    },
  }
}

test('each rename of a consumer that is behind is repeated', (t) => {
  const { renames, isStale } = kernel()
  for (const job of [JOB, NEXT_JOB]) {
    renames.rebound(job, 0)
    t.ok(isStale(`taken ${job}`, job))
    t.absent(isStale(`new ${job}`, 0))
  }
})

test('no system call gets a second ESTALE', async (t) => {
  const { renames, isStale, settle } = kernel()
  renames.rebound(JOB, 0)
  t.ok(isStale('b', JOB))
  await settle()
  renames.rebound(NEXT_JOB, 0)
  t.absent(isStale('b', NEXT_JOB), 'the name has changed again meanwhile')
  t.absent(isStale('b', 0))
  t.absent(isStale('b', NEXT_JOB), 'it has changed between the revalidation and the lookup')

  const other = kernel()
  other.renames.retries(THREAD)
  other.renames.rebound(JOB, 0)
  t.absent(other.isStale('b', JOB), 'the first came from another request')
})

test('where a file was replaced, the real lookup gets it', (t) => {
  for (const isCached of [true, false]) {
    const { known, renames, isStale } = kernel()
    renames.rebound(JOB, 0)
    renames.rebound(REPLACED, JOB)
    if (isCached) t.absent(isStale('taken', JOB), 'the kernel would ignore it in a revalidation')
    else known.delete(REPLACED)
    t.ok(isStale('taken', JOB))
  }
})
