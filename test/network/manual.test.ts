/**
 * Runs the commands of the README and the getting-started page as they are written there. A block that starts with
 * `# On the NAME` runs on that machine. The machines find each other through a private DHT.
 */
import test, { type Assert } from 'brittle'
import { spawn } from 'node:child_process'
import { accessSync, constants, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { DFS, dhtOf } from '../helpers/cli.js'
import { longTest } from '../helpers/long-test.js'
import { freePort, freePorts } from '../helpers/ports.js'
import { REPOSITORY, run } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'

/** These install system packages and run this suite, so the test leaves them out. */
const INSTALLERS = /^bin\/(setup|test)\b( && )?/gm

/** The pages show these words where a reader types the ones that dfs invite printed. */
const EXAMPLE_WORDS = 'orbit velvet canyon maple'

interface Block {
  machine: string | undefined
  script: string
}

function blocksOf(page: string): Block[] {
  const text = readFileSync(join(REPOSITORY, page), 'utf8')
  return [...text.matchAll(/^```sh\n(.*?)^```$/gms)].map(([, script]) => ({
    machine: /^# On the (.+)/.exec(script)?.[1],
    script,
  }))
}

/** Runs the blocks in order, and returns each one's output. Blocks that name no machine run on `first`. */
async function follow(t: Assert, blocks: Block[], first: string) {
  const dir = scratchDir(t)
  const [dhtPort] = await freePorts(4)
  const dht = spawn(process.execPath, [DFS, 'bootstrap', '--host', '127.0.0.1', '--port', String(dhtPort)])
  t.teardown(() => dht.kill('SIGKILL'), { force: true, order: 2 })
  const shared = {
    PATH: `${dir}:${process.env.PATH}`,
    TEST_RUN: process.env.TEST_RUN,
    NODE_HOST: '127.0.0.1',
    DFS_DISCOVERY: 'dht',
    DFS_BOOTSTRAP: await dhtOf(dht),
  }
  writeFileSync(join(dir, 'dfs'), `#!/bin/sh\nexec '${process.execPath}' '${DFS}' "$@"\n`, { mode: 0o755 })

  const machines = new Map<string, NodeJS.ProcessEnv>()
  const outputs: (Block & { output: string })[] = []
  let key = ''
  let words = ''
  for (const { machine = first, script } of blocks) {
    for (const [, name] of script.matchAll(INSTALLERS)) accessSync(join(REPOSITORY, 'bin', name), constants.X_OK)
    if (!machines.has(machine)) {
      const env = { ...shared, HOME: join(dir, `home-${machines.size}`), HTTP_PORT: String(await freePort()) }
      mkdirSync(env.HOME)
      machines.set(machine, env)
      for (const store of [[], ['--store', join(env.HOME, 'drill')]])
        t.teardown(() => run('dfs', [...store, 'stop'], { env }), { force: true, order: 1 })
    }
    const env = machines.get(machine)!
    const commands = script.replace(INSTALLERS, '').replace(EXAMPLE_WORDS, words)
    const { code, stdout, stderr } = await run('bash', ['-ec', commands], {
      env,
      cwd: env.HOME,
      input: key,
      timeoutMs: 90_000,
    })
    if (code !== 0) throw new Error(`on the ${machine}:\n${commands}${stdout}${stderr}`)
    key ||= /^dfs1-\S+\n/m.exec(stdout)?.[0] ?? ''
    if (script.includes('dfs invite\n')) words = stdout.trim()
    outputs.push({ machine, script, output: stdout })
  }
  return (command: string) => outputs.find(({ script }) => script.includes(command))!.output
}

test('the commands of the README work as typed', async (t) => {
  const outputOf = await follow(t, blocksOf('README.md'), 'first device')
  t.ok(/Created a new drive/.test(outputOf('bin/setup')))
  t.absent(/Created a new drive/.test(outputOf('dfs join')), 'the second device mounts the same drive')
})

test('the commands of the getting-started page work as typed, and do what it says', async (t) => {
  const outputOf = await follow(t, blocksOf('docs/guide/getting-started.md'), 'desktop')
  t.ok(/^1 file \(17 B\) exists only on this device/m.test(outputOf('Call the plumber')))
  t.ok(outputOf('dfs join').endsWith('Call the plumber\n'))
  t.ok(/^Up to date/m.test(outputOf('dfs sync --wait')))
  t.ok(outputOf('dfs restore').endsWith('Call the plumber\nWater the plants\n'))
  t.ok(/^http:\/\/localhost:\d+\/#login=/.test(outputOf('dfs web')))
})

longTest('the fire drill and the recipe for ransomware work as typed, beside a running device', async (t) => {
  const fromGuide = (machine: string, words: string): Block => {
    const { script } = blocksOf('docs/guide/undo.md').find((block) => block.script.includes(words))!
    const local = script
      .replaceAll('/media/usb/dfs', '~/../usb')
      .replaceAll('drive.key', '../drive.key')
      .replace('--yes', '--yes | tail -n 1 > new.key')
    return { machine, script: local.replace("'2026-05-01 18:00'", '"$(cat ../before)"') }
  }
  const attack = 'sleep 1; date "+%F %T" > ../before; sleep 1; echo ruined > drive/thesis; dfs backup run'
  const blocks = [
    { machine: 'desktop', script: 'dfs mount ~/drive; echo thesis > drive/thesis' },
    fromGuide('desktop', 'dfs key > drive.key'),
    fromGuide('desktop', '~/drill'),
    { machine: 'desktop', script: attack },
    fromGuide('clean', '--writable'),
    fromGuide('clean', '--former'),
    { machine: 'clean', script: 'cat drive/thesis' },
    {
      machine: 'clean',
      script:
        'dfs --store ~/drill join - --from ~/../usb < new.key && dfs --store ~/drill get /thesis copy && cat copy',
    },
  ]
  const outputOf = await follow(t, blocks, 'desktop')
  t.is(outputOf('cat drive/thesis'), 'thesis\n')
  t.ok(outputOf('cat copy').endsWith('thesis\n'))
})
