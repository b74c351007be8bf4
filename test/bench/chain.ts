/**
 * npm run bench -- chain [--rounds N] [--swap]: runs the same programs on two local mounts, one with causal order and
 * one with a chain whose device mines continuously. The mounts take turns, so that a temporary slowdown affects both.
 * On a busy machine, the daemons' CPU time is the more reliable figure.
 */
import {
  closeSync,
  fsyncSync,
  mkdirSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  unlinkSync,
  writeSync,
} from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import type { ChainStatus } from '../../lib/api.js'
import { TestDevice } from '../helpers/devices.js'
import { CpuMeter } from './cpu.js'
import { median } from './report.js'

const { values } = parseArgs({ options: { rounds: { type: 'string', default: '7' }, swap: { type: 'boolean' } } })
const FILES = 1000
const BYTES = Buffer.alloc(4096, 'x')
const MIB = Buffer.alloc(1 << 20)

type Order = 'causal' | 'chain'

const PHASES: Record<string, (dir: string) => void> = {
  [`create ${FILES} files of 4 KiB`]: (dir) => {
    for (let i = 0; i < FILES; i++) {
      const fd = openSync(join(dir, `f${i}`), 'w')
      writeSync(fd, BYTES)
      closeSync(fd)
    }
  },
  'read them': (dir) => {
    for (let i = 0; i < FILES; i++) readFileSync(join(dir, `f${i}`))
  },
  'rename and remove them': (dir) => {
    for (let i = 0; i < FILES; i++) renameSync(join(dir, `f${i}`), join(dir, `g${i}`))
    for (let i = 0; i < FILES; i++) unlinkSync(join(dir, `g${i}`))
  },
  'append 4 KiB and fsync, 300 times': (dir) => {
    const fd = openSync(join(dir, 'log'), 'a')
    for (let i = 0; i < 300; i++) {
      writeSync(fd, BYTES)
      fsyncSync(fd)
    }
    closeSync(fd)
  },
  'write 128 MiB and fsync': (dir) => {
    const fd = openSync(join(dir, 'big'), 'w')
    for (let i = 0; i < 128; i++) {
      MIB.writeUInt32LE(Math.floor(performance.now() * 1000) % 2 ** 32)
      writeSync(fd, MIB)
    }
    fsyncSync(fd)
    closeSync(fd)
  },
}

const ends: (() => unknown)[] = []
const t = {
  teardown: (end: () => unknown) => {
    ends.push(end)
  },
}
try {
  // The position of a store on the disk also affects the result.
  const [one, other] = values.swap ? ['chain', 'causal'] : ['causal', 'chain']
  const devices = {
    [one]: new TestDevice(t, one),
    [other]: new TestDevice(t, other),
  } as Record<Order, TestDevice>
  for (const [order, device] of Object.entries(devices)) {
    await device.ok('create', '--order', order)
    await device.mount()
    // Add a second device, so that the drive keeps the data needed for merging.
    await device
      .ok('devices', 'add', 'y'.repeat(52), '--name', 'reader', '--role', 'read-only')
      .catch((e: Error) => console.log(e.message))
  }
  const pids = { causal: (await devices.causal.status()).pid, chain: (await devices.chain.status()).pid }
  const took: Record<string, Record<Order, { ms: number[]; cpuS: number[] }>> = {}
  for (let round = 0; round < Number(values.rounds); round++) {
    for (const [phase, run] of Object.entries(PHASES)) {
      const { [phase]: of = { causal: { ms: [], cpuS: [] }, chain: { ms: [], cpuS: [] } } } = took
      took[phase] = of
      for (const order of round % 2 ? (['causal', 'chain'] as const) : (['chain', 'causal'] as const)) {
        const dir = join(devices[order].dir, `round ${round}`)
        mkdirSync(dir, { recursive: true })
        const cpu = new CpuMeter(pids[order])
        const startMs = performance.now()
        run(dir)
        of[order].ms.push(performance.now() - startMs)
        of[order].cpuS.push(cpu.seconds)
      }
    }
    for (const { dir } of Object.values(devices)) rmSync(join(dir, `round ${round}`), { recursive: true })
  }
  for (const [phase, { causal, chain }] of Object.entries(took)) {
    const speed = median(causal.ms.map((ms, i) => ms / chain.ms[i]))
    const sum = (list: number[]) => list.reduce((a, b) => a + b, 0)
    console.log(
      `${phase.padEnd(36)} causal ${median(causal.ms).toFixed(0).padStart(5)} ms, chain ${median(chain.ms).toFixed(0).padStart(5)} ms: ` +
        `${speed.toFixed(2)} of its speed, ${(sum(chain.cpuS) / sum(causal.cpuS)).toFixed(2)} of its processor time`,
    )
  }
  const { height, mining } = await devices.chain.json<ChainStatus>('chain')
  console.log(`${height} blocks, with ${mining.percent} % of a core`)
} finally {
  for (const end of ends.reverse()) await end()
}
