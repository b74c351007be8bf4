/** A desktop session of its own: an ordinary user's home, a session bus, and gnome-keyring on it. */
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { chownSync, existsSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Assert } from 'brittle'
import { DFS } from './commands.js'
import { need } from './programs.js'
import { run, type Ran, type RunOptions } from './run.js'
import { scratchDir } from './scratch.js'
import { onTerminal } from './terminal.js'
import { until } from './until.js'

const NOBODY = 65534
/** It activates no services, so only the test starts a keyring, and no dialog can appear. */
export const busConfig = (socket: string): string =>
  `<busconfig><type>session</type><listen>unix:path=${socket}</listen><policy context="default">` +
  '<allow user="*"/><allow send_destination="*"/><allow receive_sender="*"/><allow own="*"/></policy></busconfig>'

export class Desktop {
  readonly home: string
  readonly store: string
  readonly env: NodeJS.ProcessEnv
  readonly #user: { uid?: number; gid?: number }
  readonly #children: ChildProcess[] = []
  #keyring: ChildProcess | undefined

  private constructor(home: string, asRoot: boolean) {
    this.home = home
    this.store = join(home, 'store')
    this.#user = process.geteuid!() === 0 && !asRoot ? { uid: NOBODY, gid: NOBODY } : {}
    if (this.#user.uid) chownSync(home, NOBODY, NOBODY)
    this.env = {
      PATH: process.env.PATH,
      TEST_RUN: process.env.TEST_RUN,
      HOME: home,
      XDG_RUNTIME_DIR: home,
      DBUS_SESSION_BUS_ADDRESS: `unix:path=${home}/bus`,
      WAYLAND_DISPLAY: 'none',
      DFS_ALERTS: 'off',
      DFS_DISCOVERY: 'none',
      NODE_HOST: '127.0.0.1',
      DFS_STORE: this.store,
    }
  }

  static async start(t: Pick<Assert, 'teardown'>, { asRoot = false } = {}): Promise<Desktop> {
    need('dbus-daemon', 'gnome-keyring-daemon', 'secret-tool')
    const desktop = new Desktop(scratchDir(t), asRoot)
    t.teardown(async () => void (await Promise.all(desktop.#children.map(end))), { force: true, order: -1 })
    const [config, socket] = [join(desktop.home, 'bus.conf'), join(desktop.home, 'bus')]
    writeFileSync(config, busConfig(socket), { mode: 0o644 })
    desktop.#start('dbus-daemon', [`--config-file=${config}`, '--nofork'], {})
    await until('the bus runs', () => existsSync(socket))
    await desktop.logIn('unlocked')
    return desktop
  }

  /** Restarts the keyring, as a login does: with the password, without it, or after its files were deleted. */
  async logIn(state: 'unlocked' | 'locked' | 'lost'): Promise<void> {
    if (this.#keyring) await end(this.#keyring)
    if (state === 'lost') rmSync(join(this.home, '.local/share/keyrings'), { recursive: true })
    const args = ['--foreground', '--components=secrets', ...(state === 'locked' ? [] : ['--unlock'])]
    this.#keyring = this.#start('gnome-keyring-daemon', args)
    this.#keyring.stdin!.end('login password')
    await until('the keyring answers', async () => (await this.run('secret-tool', ['search', 'a', 'b'])).code === 0)
  }

  run(program: string, args: string[], options: RunOptions = {}): Promise<Ran> {
    const env = { ...this.env, ...options.env }
    return run(program, args, { cwd: this.home, timeoutMs: 60_000, ...this.#user, ...options, env })
  }

  dfs(args: string[], options?: RunOptions): Promise<Ran> {
    return this.run(process.execPath, [DFS, ...args], options)
  }

  /** On a terminal that has the session's bus, but no display. */
  overSsh(args: string[], dialog: [prompt: string, answer: string][]): ReturnType<typeof onTerminal> {
    const env = { ...this.env, WAYLAND_DISPLAY: '' }
    return onTerminal({ program: DFS, store: this.store, scratch: this.home, env }, args, dialog, this.#user)
  }

  /** Standard output; throws unless it ends with 0. */
  async ok(args: string[], options?: RunOptions): Promise<string> {
    const { code, stdout, stderr } = await this.dfs(args, options)
    if (code !== 0) throw new Error(`dfs ${args.join(' ')}: exit code ${code}\n${stderr}`)
    return stdout
  }

  #start(program: string, args: string[], user = this.#user): ChildProcess {
    const child = spawn(program, args, { env: this.env, cwd: '/', stdio: ['pipe', 'ignore', 'ignore'], ...user })
    child.stdin.on('error', () => {})
    this.#children.push(child)
    return child
  }
}

async function end(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return
  child.kill()
  await once(child, 'exit')
}
