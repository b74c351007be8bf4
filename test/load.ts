/**
 * The process in which run.ts runs test files: `node load.js [--quick] [--keep-threads] FILE...`. It loads one file
 * after another, and follows each with a test named `end of FILE`, by which the runner divides the output.
 */
import './helpers/no-session.js'
import './helpers/sparse-reserves.js'
import test, { configure, Test, type Assert } from 'brittle'
import childProcess, { ChildProcess } from 'node:child_process'
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { parseArgs } from 'node:util'
import { folderAccess } from '../lib/store/backends/folder-process.js'
import { keepThreads } from '../lib/util/threads.js'
import { reuseCommandProcesses } from './helpers/commands.js'
import { IS_LONG } from './helpers/long.js'
import { Skipped } from './helpers/skipped.js'

const NO_TIMEOUT_MS = 24 * 3_600_000

/**
 * Actions that the current file attempted although its tier forbids them. Recorded because the caller may catch the
 * error.
 */
const forbidden: string[] = []

function refuse(what: string): never {
  forbidden.push(what)
  throw new Error(`a test of the quick tier may not ${what}; list its file in OTHER_TIER in test/tiers.ts`)
}

/** A mount either opens /dev/fuse or starts fusermount. */
function forbidProcessesAndMounts(): void {
  Object.assign(ChildProcess.prototype, { spawn: ({ file }: { file: string }) => refuse(`start ${file}`) })
  for (const name of ['spawnSync', 'execSync', 'execFileSync'] as const) {
    childProcess[name] = (program: string) => refuse(`start ${program}`)
  }
  const { openSync } = fs
  fs.openSync = (path, ...rest) => (path === '/dev/fuse' ? refuse('mount') : openSync(path, ...rest))
  syncBuiltinESMExports()
}

/** Brittle cannot skip a test that has begun. It prints the name last, so the TAP directive can go there. */
function allowLateSkips(): void {
  const run = Test.prototype._run
  Test.prototype._run = function (action, options) {
    const skipping = async (t: Assert): Promise<void> => {
      try {
        await action(t)
      } catch (error) {
        if (!(error instanceof Skipped)) throw error
        console.log(`# skipped: ${error.message}`)
        this.name += ' # SKIP'
      }
    }
    return run.call(this, skipping, options)
  }
}

const { values, positionals: files } = parseArgs({
  options: { quick: { type: 'boolean' }, 'keep-threads': { type: 'boolean' } },
  allowPositionals: true,
})
if (values.quick) forbidProcessesAndMounts()
folderAccess.usesHelper = !values.quick
allowLateSkips()
// The runner limits each file, and describes the processes of one that hangs. Brittle's own limit would only preempt it.
configure({ timeout: NO_TIMEOUT_MS })
if (!IS_LONG) reuseCommandProcesses()
// Reuse threads, as a daemon does. Starting them for each drive would be half the work of a test that opens many.
if (values['keep-threads']) keepThreads()
for (const file of files) {
  // Brittle sets the exit code if an earlier file failed, but the runner has already counted that failure.
  process.exitCode = 0
  await import(`./${file}.test.js`)
  await test(`end of ${file}`, (t) => t.alike(forbidden.splice(0), [], 'the quick tier starts no process or mount'))
}
