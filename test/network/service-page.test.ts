/** A login to the web page, and its upload, under a systemd of its own (helpers/systemd.ts). */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { DFS } from '../helpers/cli.js'
import { longTest } from '../helpers/long-test.js'
import { Machine, whyNoMachine } from '../helpers/systemd.js'

const missing = await whyNoMachine()

longTest('the server of dfs web comes back when systemd restarts dfs', { skip: missing !== undefined }, async (t) => {
  const machine = await Machine.boot(t)
  const [mnt, jar, half] = ['mnt', 'jar', 'half'].map((name) => join(machine.dir, name))
  const env = { DFS_STORE: join(machine.dir, 'store'), DFS_DISCOVERY: 'none' }
  const dfs = (...args: string[]) => machine.must([process.execPath, DFS, ...args], { env })
  const headers = (...all: string[]): string[] => all.flatMap((header) => ['-H', header])
  const curl = (...args: string[]) =>
    machine.must(['curl', '-fsS', '-b', jar, '-c', jar, ...headers('Sec-Fetch-Site: same-origin'), ...args])
  await dfs('mount', mnt)
  await dfs('service', 'install', '--name', 'box')
  const [base, secret] = (await dfs('web', '--no-open')).trim().split('/#login=')
  await curl('--json', JSON.stringify({ secret }), `${base}/session`)

  const tus = (...all: string[]): string[] => headers('Tus-Resumable: 1.0.0', ...all)
  const creation = tus('Upload-Length: 8', `Upload-Metadata: filename ${btoa('file')}`)
  const upload = await curl('-X', 'POST', ...creation, '-w', '%header{location}', `${base}/uploads`)
  for (const [offset, text] of Object.entries({ 0: 'one ', 4: 'file' })) {
    writeFileSync(half, text)
    const part = tus(`Upload-Offset: ${offset}`, 'Content-Type: application/offset+octet-stream')
    await curl('-X', 'PATCH', ...part, '--data-binary', `@${half}`, base + upload)
    await machine.must(['systemctl', 'restart', 'dfs-box'])
  }
  t.is(await machine.must(['cat', join(mnt, 'file')]), 'one file')
})
