/**
 * GET /history: traffic, storage and round trips of the last hour and day, for plots. Kept in memory while HTTP is on.
 */
import type { FastifyInstance } from 'fastify'
import { checkWhole } from './address.js'
import type { Host } from './host.js'

/**
 * `in` and `out` are the bytes transferred since the previous sample. `rttMs` is the round trip to the nearest device,
 * or null if none is connected. `usedBytes` is the content stored on this device.
 */
export interface Sample {
  timeMs: number
  in: number
  out: number
  rttMs: number | null
  usedBytes: number
  freeBytes: number
}

const EVERY_MS = 10_000
const HOUR_SAMPLES = 360
/** The number of samples of the hour that are combined into one sample of the day. */
const GATHERED = 30
const DAY_SAMPLES = 288
/** Measuring storage counts all chunks, so it is done less often where it takes long. */
const STORAGE_EVERY_MS = 60_000
const STORAGE_REST_TIMES = 1000

export class Plots {
  readonly #host: Host
  readonly #timer: NodeJS.Timeout
  readonly #moved = new Map<string, { in: number; out: number }>()
  #hour: Sample[] = []
  #day: Sample[] = []
  #count = 0
  #storageAtMs = 0

  constructor(host: Host) {
    this.#host = host
    this.#timer = setInterval(() => void this.#look(), EVERY_MS).unref()
    void this.#look()
  }

  close(): void {
    clearInterval(this.#timer)
  }

  get all(): { everyMs: number; hour: Sample[]; day: Sample[] } {
    return { everyMs: EVERY_MS, hour: this.#hour, day: this.#day }
  }

  async #look(): Promise<void> {
    try {
      const { drive } = this.#host
      const peers = await drive.peers()
      const begunMs = performance.now()
      const storage = begunMs >= this.#storageAtMs ? await drive.status() : undefined
      if (storage)
        this.#storageAtMs = begunMs + Math.max(STORAGE_EVERY_MS, STORAGE_REST_TIMES * (performance.now() - begunMs))
      const last = this.#hour.at(-1)
      const sample: Sample = {
        timeMs: Date.now(),
        in: 0,
        out: 0,
        rttMs: peers.length > 0 ? Math.min(...peers.map((peer) => peer.rttMs)) : null,
        usedBytes: storage ? storage.cache.usedBytes + storage.chunks.inlineBytes : (last?.usedBytes ?? 0),
        freeBytes: storage?.disk.freeBytes ?? last?.freeBytes ?? 0,
      }
      for (const { device, bytesIn, bytesOut } of peers) {
        const before = this.#moved.get(device)
        // A new connection counts from 0.
        const isSame = before !== undefined && bytesIn >= before.in && bytesOut >= before.out
        // The first sample is only a baseline: its counters include earlier traffic.
        if (this.#count > 0) {
          sample.in += bytesIn - (isSame ? before.in : 0)
          sample.out += bytesOut - (isSame ? before.out : 0)
        }
        this.#moved.set(device, { in: bytesIn, out: bytesOut })
      }
      this.#hour = [...this.#hour.slice(1 - HOUR_SAMPLES), sample]
      if (++this.#count % GATHERED === 0)
        this.#day = [...this.#day.slice(1 - DAY_SAMPLES), gathered(this.#hour.slice(-GATHERED))]
    } catch {
      /* the drive is being replaced or has stopped, so skip this sample */
    }
  }
}

function gathered(samples: readonly Sample[]): Sample {
  const sum = (key: 'in' | 'out'): number => samples.reduce((all, sample) => all + sample[key], 0)
  const rtts = samples.flatMap(({ rttMs }) => rttMs ?? []).sort((a, b) => a - b)
  return { ...samples.at(-1)!, in: sum('in'), out: sum('out'), rttMs: rtts[rtts.length >> 1] ?? null }
}

export function addPlots(app: FastifyInstance, host: Host): void {
  const plots = new Plots(host)
  app.addHook('onClose', async () => plots.close())
  app.get(
    '/history',
    { schema: { summary: 'Get traffic, storage use and round-trip times for the last hour and day' } },
    async (request) => {
      checkWhole(request.scope)
      return plots.all
    },
  )
}
