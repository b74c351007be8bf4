/** Programs on real mounts of a drive that an etcd cluster orders. */
import test from 'brittle'
import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { mkdir, rename, rmdir } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { EtcdCluster, HAS_ETCD } from '../helpers/etcd.js'
import { isLinearizable, NAMES, type Done, type NameOp } from '../helpers/linearizable.js'
import { random } from '../helpers/tree.js'
import { until } from '../helpers/until.js'
import { compareFsrand } from '../posix/compare.js'

/**
 * The NAMES model, as seen through the kernel. If another device does the same rename between the two lookups of
 * rename(2), the kernel finds one directory under both names and reports success without asking dfs (vfs_rename in
 * fs/namei.c). By then another directory may have the old name.
 */
const MOUNTED: typeof NAMES = {
  ...NAMES,
  orElse: (names, op) => ('rename' in op && names.has(op.to) ? names : undefined),
}
const ROUNDS = 8
const CALLS = 10

test('what programs on two mounts are told about names fits one order', { skip: !HAS_ETCD }, async (t) => {
  const cluster = await EtcdCluster.start(t)
  const devices = [new TestDevice(t, 'anna'), new TestDevice(t, 'bert')]
  await devices[0].ok('create', '--order', `etcd://${cluster.endpoints}/family`)
  await devices[0].mount()
  await joinDrive(devices[0], devices[1])
  await devices[1].mount()
  let done = 0
  for (let round = 0; round < ROUNDS; round++) {
    const dir = String(round)
    await mkdir(devices[0].path(dir))
    await until('both have it', () => readdirSync(devices[1].dir).includes(dir))
    const history: Done<NameOp>[] = []
    const program = async (device: TestDevice, chance: () => number) => {
      for (let i = 0; i < CALLS; i++) {
        const [name, to] = chance() < 0.5 ? ['a', 'b'] : ['b', 'a']
        const what = chance()
        const op: NameOp = what < 0.5 ? { make: name } : what < 0.8 ? { remove: name } : { rename: name, to }
        const startMs = performance.now()
        try {
          if ('make' in op) await mkdir(device.path(dir, name))
          else if ('remove' in op) await rmdir(device.path(dir, name))
          else await rename(device.path(dir, name), device.path(dir, to))
          history.push({ startMs, endMs: performance.now(), op })
        } catch (e) {
          if (!['EEXIST', 'ENOENT', 'ENOTEMPTY'].includes((e as NodeJS.ErrnoException).code!)) throw e
        }
      }
    }
    await Promise.all(
      devices.flatMap((device, i) => [0, 1].map((n) => program(device, random(round * 10 + i * 2 + n)))),
    )
    if (!isLinearizable(history, MOUNTED)) t.fail(`round ${round}: ${JSON.stringify(history)}`)
    done += history.length
    await until(
      'both show the same',
      () => readdirSync(devices[0].path(dir)).join() === readdirSync(devices[1].path(dir)).join(),
    )
  }
  t.ok(done > (ROUNDS * CALLS) / 2, `${done} changes of names`)
})

test('a mount does what other file systems do', { skip: !HAS_ETCD }, async (t) => {
  const cluster = await EtcdCluster.start(t)
  const device = new TestDevice(t, 'anna')
  await device.ok('create', '--order', `etcd://${cluster.endpoints}/family`)
  await device.mount()
  const reference = mkdtempSync(join(tmpdir(), 'dfs-reference-'))
  t.teardown(() => rmSync(reference, { recursive: true, force: true }), { force: true })
  const difference = await compareFsrand(reference, device.dir, { seed: 3, ops: 1500 })
  t.absent(difference?.text)
})
