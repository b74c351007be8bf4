/** Server-sent events (https://html.spec.whatwg.org/multipage/server-sent-events.html). */
import type { FastifyReply } from 'fastify'
import { Alarm } from '../util/alarm.js'
import { systemTimers } from '../clock.js'
import { onClosed } from './cancellation.js'

/** Progress is for display, so it is throttled. */
const PROGRESS_INTERVAL_MS = 100
/** Interval between keep-alive comments, so that proxies do not drop an idle connection. */
const ALIVE_MS = 15_000

/** Headers that turn off buffering of a response, also in nginx. */
export const UNBUFFERED = { 'cache-control': 'no-store', 'x-accel-buffering': 'no' }

export class Events {
  readonly #reply: FastifyReply
  readonly #alarm = new Alarm(systemTimers)
  #toldMs = -Infinity

  constructor(reply: FastifyReply) {
    this.#reply = reply.hijack()
    reply.raw.writeHead(200, {
      ...UNBUFFERED,
      'content-type': 'text/event-stream',
      'x-content-type-options': 'nosniff',
    })
    reply.raw.flushHeaders()
    this.#alarm.every(ALIVE_MS, () => reply.raw.write(':\n\n'))
    onClosed(reply.raw, () => this.#alarm.close())
  }

  progress(progress: object): void {
    const nowMs = performance.now()
    if (nowMs - this.#toldMs < PROGRESS_INTERVAL_MS || this.#reply.raw.writableNeedDrain) return
    this.#toldMs = nowMs
    this.send('progress', progress)
  }

  send(event: string, value: unknown): void {
    if (!this.#reply.raw.writableEnded) this.#reply.raw.write(`event: ${event}\ndata: ${JSON.stringify(value)}\n\n`)
  }

  end(event: 'done' | 'failed', value: unknown): void {
    this.send(event, value)
    this.close()
  }

  /** Ends the stream without a final event. Later events are dropped. */
  close(): void {
    this.#alarm.close()
    this.#reply.raw.end()
  }
}
