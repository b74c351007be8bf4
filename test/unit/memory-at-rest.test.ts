import test from 'brittle'
import { systemTimers } from '../../lib/clock.js'
import { releaseAtRest, thisProcess } from '../../lib/service/memory-at-rest.js'

test('memory is released once, when a daemon that has grown comes to rest', async (t) => {
  const state = { cpuMs: 0, mib: 100, releases: 0, check: () => {} }
  const every = (_: number, run: () => void) => ((state.check = run), () => {})
  const release = () => Promise.resolve(void Object.assign(state, { mib: 140, releases: state.releases + 1 }))
  releaseAtRest({ ...systemTimers, every }, { cpuMs: () => state.cpuMs, residentBytes: () => state.mib << 20, release })
  const after = async (cpuMs: number, grownMib: number) => {
    Object.assign(state, { cpuMs: state.cpuMs + cpuMs, mib: state.mib + grownMib }).check()
    await Promise.resolve()
    return state.releases
  }
  t.is(await after(10, 1), 0, 'it has not grown')
  t.is(await after(9000, 200), 0, 'it is busy')
  t.is(await after(10, 0), 1)
  t.is(await after(10, 1), 1, 'what remains is no reason to try again')
  t.is(await after(10, 50), 2)
})

test('a release frees what the caches held', async (t) => {
  const cache = [{}]
  const held = new WeakRef(cache[0])
  await new Promise(setImmediate)
  await thisProcess(
    () => cache.pop(),
    (error) => t.fail(String(error)),
  ).release()
  t.is(held.deref(), undefined)
})
