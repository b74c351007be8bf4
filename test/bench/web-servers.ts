/** Third-party web servers for comparison, each with its own configuration and on a free local port. */
import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { freePort, freePorts } from '../helpers/ports.js'
import { must } from '../helpers/run.js'
import { secondsUntil } from './sync-pairs.js'

export interface WebServer {
  /** The URL of the served folder. */
  readonly url: string
  readonly dir: string
  close(): Promise<void>
}

/** Serves a new folder in `scratch` for reading and writing. */
export async function nginx(scratch: string): Promise<WebServer> {
  const home = join(scratch, 'nginx')
  const dir = join(home, 'files')
  mkdirSync(dir, { recursive: true })
  const port = await freePort()
  const config = join(home, 'nginx.conf')
  writeFileSync(
    config,
    `daemon off;
user root;
worker_processes auto;
pid ${home}/pid;
error_log ${home}/error.log;
events { worker_connections 1024; }
http {
  access_log off;
  sendfile on;
  tcp_nopush on;
  client_max_body_size 0;
  client_body_temp_path ${home}/body;
  proxy_temp_path ${home}/proxy;
  fastcgi_temp_path ${home}/fastcgi;
  uwsgi_temp_path ${home}/uwsgi;
  scgi_temp_path ${home}/scgi;
  server {
    listen 127.0.0.1:${port};
    location / {
      root ${dir};
      dav_methods PUT DELETE;
    }
  }
}
`,
  )
  return started(['nginx', '-p', home, '-c', config, '-e', join(home, 'error.log')], port, dir)
}

/** Serves `dir` read-only. */
export async function rclone(dir: string): Promise<WebServer> {
  const port = await freePort()
  return started(['rclone', 'serve', 'http', '--config', '/dev/null', '--addr', `127.0.0.1:${port}`, dir], port, dir)
}

/** Serves a new folder in `scratch` for reading and writing. Uploads to `/durable` are on disk before the response. */
export async function rcloneDav(scratch: string): Promise<WebServer> {
  const dir = join(scratch, 'rclone')
  mkdirSync(join(dir, 'durable'), { recursive: true })
  // New files inherit these attributes, which make all writes synchronous.
  await must('chattr', ['+SD', join(dir, 'durable')])
  const port = await freePort()
  // Turn off preallocation and setting the mtime, which would also have to wait for the disk.
  return started(
    [
      'rclone',
      'serve',
      'webdav',
      '--config',
      '/dev/null',
      '--local-no-preallocate',
      '--local-no-set-modtime',
      '--addr',
      `127.0.0.1:${port}`,
      dir,
    ],
    port,
    dir,
  )
}

/** The keys of Ceph's only user. */
export const CEPH_KEYS = { accessKeyId: 'dfs', secretAccessKey: 'dfs-secret' }
const CEPH_DISK_BYTES = 16 * 1024 ** 3

/** Ceph's RADOS gateway, a monitor, and an OSD with BlueStore in a file of `scratch`. */
export async function ceph(scratch: string): Promise<WebServer> {
  const dir = join(scratch, 'ceph')
  for (const part of ['mon', 'osd']) mkdirSync(join(dir, part), { recursive: true })
  const [port, monitorPort, oldMonitorPort] = await freePorts(3)
  const id = randomUUID()
  const monitor = `[v2:127.0.0.1:${monitorPort},v1:127.0.0.1:${oldMonitorPort}]`
  const config = join(dir, 'ceph.conf')
  writeFileSync(
    config,
    `[global]
fsid = ${id}
mon host = ${monitor}
public addr = 127.0.0.1
cluster addr = 127.0.0.1
auth cluster required = none
auth service required = none
auth client required = none
ms mon client mode = crc
run dir = ${dir}
log file = ${dir}/$name.log
mon cluster log to file = false
pid file =
crash dir = ${dir}
mon data = ${dir}/mon
osd data = ${dir}/osd
osd objectstore = bluestore
bluestore block size = ${CEPH_DISK_BYTES}
osd pool default size = 1
osd pool default min size = 1
osd crush chooseleaf type = 0
[client.admin]
rgw frontends = beast endpoint=127.0.0.1:${port}
rgw data = ${dir}
`,
  )
  const tool = (program: string, ...args: string[]): Promise<string> => must(program, ['-c', config, ...args])
  const servers: Pick<WebServer, 'close'>[] = []
  const close = async (): Promise<void> => {
    for (const server of servers.splice(0).reverse()) await server.close()
  }
  try {
    await tool('monmaptool', '--create', '--addv', 'a', monitor, '--fsid', id, join(dir, 'monmap'))
    await tool('ceph-mon', '--mkfs', '-i', 'a', '--monmap', join(dir, 'monmap'))
    servers.push(await started(['ceph-mon', '-c', config, '-i', 'a', '-f'], monitorPort, dir))
    await tool('ceph', 'osd', 'new', id)
    await tool('ceph-osd', '-i', '0', '--mkfs', '--osd-uuid', id)
    servers.push(await started(['ceph-osd', '-c', config, '-i', '0', '-f'], undefined, dir))
    const gateway = await started(['radosgw', '-c', config, '-n', 'client.admin', '-f'], port, dir)
    servers.push(gateway)
    await tool(
      'radosgw-admin',
      'user',
      'create',
      '--uid=dfs',
      '--display-name=dfs',
      `--access-key=${CEPH_KEYS.accessKeyId}`,
      `--secret-key=${CEPH_KEYS.secretAccessKey}`,
    )
    return { ...gateway, close }
  } catch (error) {
    await close()
    throw error
  }
}

/** Starts a server and waits until it listens on `port`. Does not wait if `port` is undefined. */
async function started(
  [program, ...args]: [string, ...string[]],
  port: number | undefined,
  dir: string,
): Promise<WebServer> {
  const child = spawn(program, args, { stdio: ['ignore', 'ignore', 'pipe'] })
  let said = ''
  child.stderr.on('data', (part: Buffer) => (said = (said + part.toString()).slice(-2000)))
  const ended = new Promise((resolve) => child.once('exit', resolve))
  const close = async () => {
    if (child.exitCode === null) child.kill('SIGTERM')
    await ended
  }
  try {
    await secondsUntil(
      () => {
        if (child.exitCode !== null) throw new Error(`${program} ended: ${said}`)
        return port === undefined || answers(port)
      },
      60_000,
      20,
    )
  } catch (error) {
    await close()
    throw error
  }
  return { url: `http://127.0.0.1:${port}`, dir, close }
}

function answers(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1', () => {
      socket.destroy()
      resolve(true)
    }).on('error', () => resolve(false))
  })
}
