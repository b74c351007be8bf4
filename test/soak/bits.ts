/**
 * npm run soak -- bits [--bits N] [--pages N] [--seed S]: flips single bits in every kind of file of a store, and zeroes
 * whole pages of its index, one at a time. The store is alone or has a second device, and was closed or killed. No attempt
 * may give a wrong result without an error, and with a second device all synced files must come back.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import { parseArgs } from 'node:util'
import { PAGE_BYTES } from '../../lib/store/index/connect.js'
import { DamagedStore, overwrite, type Outcome } from '../helpers/damaged-store.js'
import { seeded } from '../sim/network.js'

const { values } = parseArgs({
  options: {
    bits: { type: 'string', default: '1000' },
    pages: { type: 'string', default: '100' },
    seed: { type: 'string', default: '1' },
  },
})
const SETUPS = [false, true].flatMap((hasPeer) => [false, true].map((hasCrashed) => ({ hasPeer, hasCrashed })))
const random = seeded(Number(values.seed))
const pick = (count: number): number => Math.floor(random() * count)
const counts = new Map<string, number>()
let failures = 0

async function tally(kind: string, what: string, attempt: Promise<Outcome>): Promise<void> {
  const result = await attempt.then(summaryOf, (error: Error) => {
    console.log(`FAILED ${what}: ${error.stack}`)
    failures++
    return 'FAILED'
  })
  counts.set(`${kind}: ${result}`, (counts.get(`${kind}: ${result}`) ?? 0) + 1)
}

function summaryOf({ failed, lost, misplaced, isReported }: Outcome): string {
  if (lost.length > 0) return 'files lost, with errors'
  if (misplaced.length > 0) return 'unsynced changes moved or undone, with a report'
  return failed.length > 0 ? 'errors until the repair' : isReported ? 'healed, with a report' : 'no effect'
}

/** Logs are mostly zeros, so this chooses among the bytes near data. */
function usedOffset(bytes: Buffer): number {
  const blocks = Array.from({ length: Math.ceil(bytes.length / 512) }, (_, n) => n * 512)
  const used = blocks.filter((at) => bytes.subarray(at, at + 512).some(Boolean))
  const at = used[pick(used.length)]
  return at + pick(Math.min(512, bytes.length - at))
}

for (const setup of SETUPS) {
  const root = mkdtempSync(join(tmpdir(), 'dfs-bits-'))
  const name = `${setup.hasPeer ? 'two devices' : 'alone'}, ${setup.hasCrashed ? 'killed' : 'closed'}`
  try {
    const store = await DamagedStore.create(root, setup)
    const { files } = store
    for (let n = 0; n < Number(values.bits) / SETUPS.length; n++) {
      const [path, bytes] = files[n % files.length]
      const [file, at, bit] = [relative(store.dir, path), usedOffset(bytes), pick(8)]
      const flip = (): void => overwrite(path, at, Buffer.of(bytes[at] ^ (1 << bit)))
      await tally(`${name}, a bit in ${file.replace(/\d+/, 'N')}`, `${name}, ${file} ${at}:${bit}`, store.attempt(flip))
    }
    // After a crash, the newest pages are in the WAL.
    const pages = files.find(([path]) => path.endsWith('index.db'))![1].length / PAGE_BYTES
    for (let n = 0; n < Number(values.pages) / SETUPS.length; n++) {
      const page = 1 + pick(pages)
      await tally(`${name}, a page`, `${name}, page ${page}`, store.zero(page))
    }
  } finally {
    rmSync(root, { recursive: true, force: true })
  }
}
for (const [what, count] of [...counts].sort()) console.log(`${String(count).padStart(5)}  ${what}`)
console.log(`${[...counts.values()].reduce((sum, count) => sum + count) - failures} passed, ${failures} failed`)
process.exit(failures > 0 ? 1 : 0)
