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

/** Sends the requests that `script` generates, and returns the requests per second. A password in `url` is a token. */
export async function wrk(url: string, script: string, seconds: number, connections: number): Promise<number> {
  const { password } = new URL(url)
  const login = password === '' ? [] : ['-H', `Authorization: Bearer ${password}`]
  const load = ['-t', '1', '-c', String(connections), '-d', `${seconds}s`, '-s', script]
  const said = await must('wrk', [...load, ...login, url.replace(/\/\/[^/]*@/, '//')])
  if (/Non-2xx|Socket errors/.test(said)) throw new Error(said)
  return Number(/Requests\/sec:\s+([\d.]+)/.exec(said)![1])
}
