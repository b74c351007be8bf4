/** The `remove` case of `npm run bench -- sync`: removes a device from a large drive while the other mounts are in use. */
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { freePort } from '../helpers/ports.js'
import { must, sleep } from '../helpers/run.js'
import { DfsNode, secondsUntil } from './sync-pairs.js'

const FILES_PER_FOLDER = 1000
const SYNC_TIMEOUT_MS = 3_600_000
const WRITE_PAUSE_MS = 10
/** How long the mounts are watched before the command starts, and after it has ended. */
const MARGIN_MS = 5000

/** Returns the figures as text. `load` is the path of the compiled load.c. */
export async function measureRemoval(parent: string, load: string, files: number): Promise<string> {
  const scratch = mkdtempSync(join(parent, 'dfs-remove-'))
  const nodes: DfsNode[] = []
  for (const name of ['a', 'b', 'lost']) nodes.push(new DfsNode(scratch, name, await freePort()))
  const [a, b, lost] = nodes
  try {
    await a.mount()
    await fill(a.dir, load, files)
    const key = /dfs1-\S+/.exec(await a.dfs('key'))![0]
    for (const node of [b, lost]) {
      await node.dfs('join', key, '--peer', `127.0.0.1:${a.port}`, ...(node === lost ? ['--cache', '100M'] : []))
      await node.mount()
    }
    await secondsUntil(async () => (await b.status()).chunks.owed === 0, SYNC_TIMEOUT_MS, 1000)
    await lost.unmount()
    const before = await slowestWrites([a, b], () => sleep(MARGIN_MS))
    let seconds = 0
    const during = await slowestWrites([a, b], async () => {
      const startMs = performance.now()
      await a.dfs('devices', 'remove', 'lost', '--yes')
      seconds = (performance.now() - startMs) / 1000
      await sleep(MARGIN_MS)
    })
    return `${seconds.toFixed(2)} s; slowest write on A and B: ${during} ms, and ${before} ms before the removal`
  } finally {
    await Promise.allSettled(nodes.map((node) => node.close()))
    rmSync(scratch, { recursive: true, force: true })
  }
}

/** Creates files of 4 KiB, each with different contents. */
async function fill(root: string, load: string, files: number): Promise<void> {
  for (let n = 0; n * FILES_PER_FOLDER < files; n++) {
    const dir = join(root, `group-${Math.floor(n / 100)}`, `folder-${n}`)
    mkdirSync(dir, { recursive: true })
    const count = Math.min(FILES_PER_FOLDER, files - n * FILES_PER_FOLDER)
    await must(load, ['create', dir, String(count), '0', String(n + 1)])
  }
}

/** Writes small files on each mount during `work`. Returns the longest time that one took on each, in ms. */
async function slowestWrites(nodes: DfsNode[], work: () => Promise<unknown>): Promise<string> {
  let isOver = false
  const watching = nodes.map(async (node) => {
    let slowestMs = 0
    while (!isOver) {
      const startMs = performance.now()
      await writeFile(join(node.dir, `probe-${node.port}-${startMs}`), String(startMs))
      slowestMs = Math.max(slowestMs, performance.now() - startMs)
      await sleep(WRITE_PAUSE_MS)
    }
    return Math.round(slowestMs)
  })
  const [, ...slowest] = await Promise.all([work().finally(() => (isOver = true)), ...watching])
  return slowest.join(' and ')
}
