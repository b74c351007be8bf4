/** Load generators for server benchmarks: one large transfer, or many small concurrent ones. */
import { must } from '../helpers/run.js'

/** Returns the duration of a transfer in seconds. Throws if it fails. */
export async function curl(...args: string[]): Promise<number> {
  const said = await must('curl', [
    '-sS',
    '--fail',
    '--noproxy',
    '*',
    '-H',
    'Expect:',
    '-w',
    '\n%{time_total}',
    ...args,
  ])
  return Number(said.trim().split('\n').pop())
}

/** Sends the requests that `script` generates, and returns the requests per second. */
export async function wrk(url: string, script: string, seconds: number, connections: number): Promise<number> {
  const said = await must('wrk', ['-t', '1', '-c', String(connections), '-d', `${seconds}s`, '-s', script, url])
  if (/Non-2xx|Socket errors/.test(said)) throw new Error(said)
  return Number(/Requests\/sec:\s+([\d.]+)/.exec(said)![1])
}
