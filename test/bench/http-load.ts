/** Requests that servers are measured with: one large transfer, or many small ones at once. */
import { must } from '../helpers/run.js'

/** Seconds of a transfer; throws unless it succeeds. */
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

/** Requests a second, which `script` makes. */
export async function wrk(url: string, script: string, seconds: number, connections: number): Promise<number> {
  const said = await must('wrk', ['-t', '1', '-c', String(connections), '-d', `${seconds}s`, '-s', script, url])
  if (/Non-2xx|Socket errors/.test(said)) throw new Error(said)
  return Number(/Requests\/sec:\s+([\d.]+)/.exec(said)![1])
}
