/**
 * Keeps every test from the desktop, session bus and keyring of the person who runs it. Importing this removes that
 * session from the environment. Programs look for /run/user/UID/bus if nothing names a bus, so each process that a test
 * starts or reuses gets a dead address, unless the test has given it a session of its own.
 */
import childProcess, { ChildProcess, type SpawnOptions } from 'node:child_process'
import { syncBuiltinESMExports } from 'node:module'

export const NO_BUS = 'unix:path=/dev/null/no-bus'
const SESSION = ['DISPLAY', 'WAYLAND_DISPLAY', 'XDG_RUNTIME_DIR', 'GNOME_KEYRING_CONTROL', 'NOTIFY_SOCKET']

export function withoutSession(env: NodeJS.ProcessEnv = process.env): NodeJS.ProcessEnv {
  return env.DBUS_SESSION_BUS_ADDRESS || env.XDG_RUNTIME_DIR ? env : { ...env, DBUS_SESSION_BUS_ADDRESS: NO_BUS }
}

for (const name of SESSION) delete process.env[name]
process.env.DBUS_SESSION_BUS_ADDRESS = NO_BUS

// spawn, fork, exec and execFile all end here.
const prototype = ChildProcess.prototype as unknown as { spawn(options: { envPairs: string[] }): unknown }
const start = prototype.spawn
prototype.spawn = function (options) {
  const hasSession = options.envPairs.some((pair) => /^(DBUS_SESSION_BUS_ADDRESS|XDG_RUNTIME_DIR)=./.test(pair))
  if (!hasSession) options.envPairs.push(`DBUS_SESSION_BUS_ADDRESS=${NO_BUS}`)
  return start.call(this, options)
}

for (const name of ['spawnSync', 'execSync', 'execFileSync'] as const) {
  const original = childProcess[name] as (...args: unknown[]) => unknown
  const guard = (arg: unknown): unknown => {
    const env = (arg as SpawnOptions | undefined)?.env
    return env ? { ...(arg as SpawnOptions), env: withoutSession(env) } : arg
  }
  Object.assign(childProcess, { [name]: (...args: unknown[]) => original(...args.map(guard)) })
}
syncBuiltinESMExports()
