import test from 'brittle'
import { setTimeout as sleep } from 'node:timers/promises'
import { IdleMemory } from '../../lib/util/idle-memory.js'

test('memory that nothing has used for a while goes back to the system, and can be used again', async (t) => {
  const [free, busy] = [1, 2].map((filled) => Buffer.from(new SharedArrayBuffer(1 << 20)).fill(filled))
  const idle = new IdleMemory(() => [free], 50)
  for (let i = 0; i < 5; i++) {
    idle.used()
    await sleep(20)
    t.is(free[1 << 19], 1, 'it is used')
  }
  // Check the middle of the buffer: the pages at its ends are shared with other memory, and are not released.
  while (free[1 << 19] !== 0) await sleep(10)
  t.is(busy[1 << 19], 2)
  free.fill(3)
  t.is(free[1 << 19], 3)
})

test('buffers at the bottom of a stack go back while those on top are in use', async (t) => {
  const stack = [1, 2, 3].map((filled) => Buffer.from(new SharedArrayBuffer(1 << 20)).fill(filled))
  const idle = new IdleMemory(() => stack, 50)
  const using = setInterval(() => idle.used(2), 1)
  t.teardown(() => clearInterval(using), { force: true })
  while (stack[0][1 << 19] !== 0) await sleep(10)
  t.alike(
    stack.map((bytes) => bytes[1 << 19]),
    [0, 0, 3],
  )
})
