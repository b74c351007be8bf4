/** Calls that are running while the daemon reopens its store. */
import test from 'brittle'
import type { Incoming } from '../../lib/calls/fields.js'
import { Drive } from '../../lib/drive.js'
import { Session, type ServiceApi } from '../../lib/service/calls.js'
import { clearedDir } from '../helpers/cleared.js'

test('a status is repeated if the store is reopened meanwhile, and otherwise fails', async (t) => {
  const dir = clearedDir(t, () => service.drive.close())
  let reopening: Promise<void> | undefined
  let failure: 'reopens' | 'stays' | undefined = 'reopens'
  const reopen = async () => {
    await service.drive.close()
    service.drive = await Drive.open(dir)
  }
  const service: { drive: Drive } & Pick<ServiceApi, 'ready' | 'status'> = {
    drive: await Drive.create(dir),
    ready: () => reopening,
    status() {
      if (!failure) return service.drive.status()
      if (failure === 'reopens') reopening = reopen()
      failure = undefined
      return Promise.reject(new Error('the index is closed'))
    },
  }
  const session = new Session(service as unknown as ServiceApi)
  const ask = () => session.call('status', { args: {}, payload: Buffer.alloc(0) } as Incoming)
  t.ok(await ask())
  failure = 'stays'
  await t.exception(ask(), /the index is closed/)
})
