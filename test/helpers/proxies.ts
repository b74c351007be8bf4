/** nginx and Caddy on loopback, for the duration of a test. */
import type { Assert } from 'brittle'
import { spawn } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { need } from './programs.js'
import { must } from './run.js'
import { scratchDir } from './scratch.js'
import { until } from './until.js'

/** A self-signed certificate for localhost, in `dir`. */
export async function makeCertificate(dir: string): Promise<{ cert: string; key: string }> {
  need('openssl')
  const [cert, key] = [join(dir, 'cert.pem'), join(dir, 'key.pem')]
  const subject = ['-subj', '/CN=localhost', '-addext', 'subjectAltName=DNS:localhost']
  await must('openssl', [
    'req',
    '-x509',
    '-newkey',
    'ec',
    '-pkeyopt',
    'ec_paramgen_curve:P-256',
    '-nodes',
    ...subject,
    '-out',
    cert,
    '-keyout',
    key,
  ])
  return { cert, key }
}

/** `config` is the content of the `http` block, and must listen on `port`. */
export async function nginx(t: Assert, port: number, config: string): Promise<void> {
  need('nginx')
  const dir = scratchDir(t)
  const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (kind) => `${kind}_temp_path ${join(dir, kind)};`,
  )
  const whole = `daemon off; master_process off; pid ${dir}/pid; events {} http { access_log off; ${paths.join(' ')}\n${config}\n}`
  writeFileSync(join(dir, 'nginx.conf'), whole)
  await start(t, port, dir, 'nginx', ['-e', 'stderr', '-c', join(dir, 'nginx.conf')])
}

/** `config` has the site blocks of a Caddyfile, which must listen on `port`. Automatic certificates are turned off. */
export async function caddy(t: Assert, port: number, config: string): Promise<void> {
  need('caddy')
  const dir = scratchDir(t)
  writeFileSync(
    join(dir, 'Caddyfile'),
    `{\nadmin off\nauto_https off\nocsp_stapling off\ndefault_bind 127.0.0.1\n}\n${config}`,
  )
  await start(t, port, dir, 'caddy', ['run', '--config', join(dir, 'Caddyfile'), '--adapter', 'caddyfile'])
}

async function start(t: Assert, port: number, dir: string, program: string, args: string[]): Promise<void> {
  const child = spawn(program, args, {
    env: { PATH: process.env.PATH, HOME: dir },
    stdio: ['ignore', 'ignore', 'pipe'],
  })
  const ended = new Promise((resolve) => child.once('exit', resolve))
  let said = ''
  child.stderr.on('data', (part: Buffer) => {
    said += part.toString()
  })
  t.teardown(
    async () => {
      child.kill('SIGKILL')
      await ended
    },
    { force: true, order: -1 },
  )
  await until(
    `${program} listens`,
    () =>
      child.exitCode !== null ||
      new Promise<boolean>((resolve) => {
        const socket = connect(port, '127.0.0.1')
          .on('error', () => resolve(false))
          .on('connect', () => resolve(socket.destroy().destroyed))
      }),
  )
  if (child.exitCode !== null) throw new Error(`${program} has ended: ${said}`)
}
