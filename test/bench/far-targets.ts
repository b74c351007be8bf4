/** Two hosts with a long link between them, and the ways in which the far one mounts a folder of the home one. */
import { spawn } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { DFS } from '../helpers/mount.js'
import { Lan } from '../helpers/namespaces.js'
import { hasProgram } from '../helpers/programs.js'
import { compile, must, run } from '../helpers/run.js'
import { DfsNode, dfsNodes, secondsUntil } from './sync-pairs.js'

const BYTES_PER_SECOND = 12_500_000
const SFTP_SERVER = '/usr/lib/openssh/sftp-server'
const PORT = 4977
const HTTP = '127.0.0.1:4000'

/** Steps that undo a setup. They run in reverse order. */
export type Cleanup = (() => unknown)[]

type Host = 'home' | 'far'

export interface FarLink {
  readonly lan: Lan
  readonly addresses: Record<Host, string>
  /** Payload bytes that have passed in both directions. */
  bytes(): Promise<number>
}

export interface Target {
  /** Where the far host has mounted the content. */
  readonly dir: string
  /** For the scripts of tasks. */
  readonly env: NodeJS.ProcessEnv
}

export async function farLink(roundTripMs: number, cleanup: Cleanup): Promise<FarLink> {
  const lan = await Lan.make()
  cleanup.push(() => lan.close())
  const addresses = { home: await lan.host('home'), far: await lan.host('far') }
  const namespaces = ['home', 'far'].map((host) => lan.prefix(host)[1].replace('--net=', ''))
  const program = compile('test/bench/far-link.c')
  const ask = start([program, ...namespaces, String(roundTripMs), String(BYTES_PER_SECOND)], cleanup)
  await ask('')
  for (const [host, other] of [
    ['home', 'far'],
    ['far', 'home'],
  ] as const) {
    await lan.cut(host, 'eth0')
    await lan.ip(host, 'link', 'set', 'dev', 'tun0', 'txqueuelen', '10000', 'up')
    await lan.ip(host, 'route', 'add', addresses[other], 'dev', 'tun0', 'src', addresses[host])
  }
  return { lan, addresses, bytes: async () => Number(await ask('\n')) }
}

/** sshfs talks to sftp-server directly, which spares it the encryption and the flow control of SSH. */
export async function sshfsTarget(link: FarLink, content: string, scratch: string, cleanup: Cleanup): Promise<Target> {
  if (!hasProgram('sshfs')) throw new Error('sshfs is missing: apt-get install sshfs')
  if (!existsSync(SFTP_SERVER)) throw new Error(`${SFTP_SERVER} is missing: apt-get install openssh-sftp-server`)
  const { lan, addresses } = link
  const server = `
import os, socket
listener = socket.create_server(('${addresses.home}', ${PORT}))
print(flush=True)
peer, _ = listener.accept()
peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
for fd in 0, 1: os.dup2(peer.fileno(), fd)
os.execv('${SFTP_SERVER}', ['sftp-server'])`
  await start([...lan.prefix('home'), 'python3', '-c', server], cleanup)('')
  const dir = mkdtempSync(join(scratch, 'sshfs-'))
  const [command, ...args] = lan.prefix('far')
  await must(command, [...args, 'sshfs', '-o', `directport=${PORT}`, `${addresses.home}:${content}`, dir])
  cleanup.push(() => run('umount', ['-l', dir]))
  return { dir, env: {} }
}

/** The home device has all content, and the far one an empty cache. */
export async function dfsTarget(
  { lan, addresses }: FarLink,
  content: string,
  scratch: string,
  cleanup: Cleanup,
  { transport, prefetch }: { transport: 'tcp' | 'hyperswarm'; prefetch: boolean },
): Promise<Target> {
  let env: NodeJS.ProcessEnv = {}
  if (transport === 'hyperswarm') {
    await lan.ip('home', 'rule', 'add', 'to', addresses.far, 'ipproto', 'tcp', 'prohibit')
    await lan.ip('far', 'rule', 'add', 'to', addresses.home, 'ipproto', 'tcp', 'prohibit')
    const ask = start([...lan.prefix('home'), process.execPath, DFS, 'bootstrap', '--host', addresses.home], cleanup)
    let bootstrap: string | undefined
    while (!bootstrap) bootstrap = /DFS_BOOTSTRAP=(\S+)/.exec(await ask(''))?.[1]
    env = { DFS_DISCOVERY: 'dht', DFS_BOOTSTRAP: bootstrap }
  }
  const home = new DfsNode(scratch, 'home', PORT, env, lan.prefix('home'))
  const far = new DfsNode(scratch, 'far', PORT, env, lan.prefix('far'))
  const peer = transport === 'tcp' ? ['--peer', `${addresses.home}:${PORT}`] : []
  const pair = await dfsNodes(home, far, [...peer, '--cache', '4G'], async () => {})
  cleanup.push(() => pair.close())
  if (!prefetch) await home.dfs('config', 'set', 'prefetch', 'off')
  await must('cp', ['-a', `${content}/.`, home.dir])
  await home.dfs('sync')
  mkdirSync(join(home.dir, 'ready'))
  await secondsUntil(() => existsSync(join(far.dir, 'ready')), 120_000, 100)
  const { via } = (await far.status()).peers[0]
  if ((via === 'holepunched') !== (transport === 'hyperswarm')) throw new Error(`the link is ${via}, not ${transport}`)
  await far.dfs('http', 'on', HTTP)
  const { token } = JSON.parse(await far.dfs('token', 'create', 'bench', '--json')) as { token: string }
  return {
    dir: far.dir,
    env: { DFS: `${process.execPath} ${DFS} --store ${far.store}`, URL: `http://${HTTP}`, TOKEN: token },
  }
}

/** Starts a program. The returned function writes to its input, and waits for its next line of output. */
function start([command, ...args]: string[], cleanup: Cleanup): (input: string) => Promise<string> {
  const child = spawn(command, args, { stdio: ['pipe', 'pipe', 'inherit'], cwd: '/' })
  cleanup.push(() => child.kill('SIGKILL'))
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  return async (input) => {
    if (input) child.stdin.write(input)
    const line = await lines.next()
    if (line.done) throw new Error(`${command} has exited`)
    return line.value
  }
}
