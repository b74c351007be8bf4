/** Checks that a device with all layers gives the same answers with small pages as with the real ones. */
import type { Dirent } from '../../../lib/api.js'
import { isDfsError } from '../../../lib/errors.js'
import { PastFolders } from '../../../lib/history/past-folders.js'
import { allKnobs, turnKnobs } from '../../../lib/knobs.js'
import { pathsOfChunks } from '../../../lib/maintenance/affected-paths.js'
import type { SimDevice } from './device.js'

/** These knobs only divide queries, so they may change between two of them. */
const PAGING = /^(affected-paths|change-feed|folders|log|past|past-folders|path-api|restore|tree|versions|walk)\./
const LIMIT_MS = 300_000
const MAX_DEPTH = 8

/** `moments` are the times at which the past is looked at. */
export async function checkAnswers(device: SimDevice, moments: number[]): Promise<void> {
  const { world } = device
  const drawn = new Map(allKnobs().map(({ name, value }) => [name, value]))
  const small = await answersOf(device, moments)
  const reset = turnKnobs(({ name, real }) => (PAGING.test(name) ? real : (drawn.get(name) ?? real)))
  const real = await answersOf(device, moments).finally(reset)
  const differing = [...new Set([...small.keys(), ...real.keys()])].filter((key) => small.get(key) !== real.get(key))
  if (differing.length === 0) return
  // Time has passed, so history may have expired.
  const again = await answersOf(device, moments)
  for (const key of differing.filter((one) => small.get(one) === again.get(one))) {
    world.violated(`${device.name} answers "${key}" differently with small pages\n${small.get(key)}\n${real.get(key)}`)
  }
}

async function answersOf(device: SimDevice, moments: number[]): Promise<Map<string, string>> {
  const { world } = device
  const answers = new Map<string, string>()
  let isDone = false
  ask(device, moments, answers).then(
    () => (isDone = true),
    (error: Error) => world.broken(device, error),
  )
  // The questions advance by turns of the event loop, and the simulator takes one turn for each event.
  const stop = world.net.every(1, () => {})
  if (!(await world.run(world.net.nowMs + LIMIT_MS, () => isDone))) world.violated(`${device.name} does not answer`)
  stop()
  return answers
}

async function ask(device: SimDevice, moments: number[], answers: Map<string, string>): Promise<void> {
  const drive = device.s.drive!
  const note = async (question: string, answering: Promise<unknown>): Promise<void> => {
    const answer = await answering.catch((error: Error) => (isDfsError(error) ? error.code : Promise.reject(error)))
    answers.set(question, JSON.stringify(answer, readable))
  }
  const present = await walk((path) => drive.opendir(path))
  await note('tree', Promise.resolve(present))
  await note('trash', drive.trash('/', { all: true }))
  await note('log', drive.retention.versions(Buffer.from('/'), undefined, undefined, true))
  for (const [path] of present.slice(0, 3)) await note(`log ${path}`, drive.retention.versions(Buffer.from(path)))
  const chunks = new Set(drive.chunks.scan(0, 1e6).map(({ num }) => num))
  await note('paths of chunks', pathsOfChunks(drive, chunks))
  // The drive's own reader of past folders would answer from its cache.
  const past = new PastFolders(drive)
  for (const atMs of moments) {
    await note(
      `tree at ${atMs}`,
      walk((path) => past.opendir(path, atMs)),
    )
  }
  past.close()
}

async function walk(list: (path: string) => AsyncIterable<Dirent>, dir = '', depth = 0): Promise<[string, number][]> {
  const found: [path: string, size: number][] = []
  for await (const { name, stats } of list(dir || '/')) {
    const path = `${dir}/${name.toString()}`
    found.push([path, stats.size])
    if (stats.type === 'directory' && depth < MAX_DEPTH) found.push(...(await walk(list, path, depth + 1)))
  }
  return found
}

function readable(_key: string, value: unknown): unknown {
  if (value instanceof Map) return [...value]
  const { type, data } = (value ?? {}) as { type?: string; data?: number[] }
  return type === 'Buffer' ? Buffer.from(data!).toString() : value
}
