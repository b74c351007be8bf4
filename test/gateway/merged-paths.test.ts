/** Links and WebDAV, where another device has changed the same paths while they were apart. */
import test from 'brittle'
import { AccessFile } from '../../lib/gateway/access-file.js'
import { moveWithin } from '../../lib/gateway/relocate.js'
import { serveHttp } from '../../lib/gateway/server.js'
import { ask, askOwn } from '../helpers/http.js'
import { MountedDevices } from '../helpers/mounted-devices.js'

test('a link follows concurrent saves, but serves nothing that merely has the same name', async (t) => {
  const devices = await MountedDevices.start(t, ['a', 'b'])
  const [a, b] = devices.all
  const { drive } = a
  const server = await serveHttp({
    host: { drive, status: () => drive.status() },
    access: new AccessFile(drive.dir, drive.keys.accessKey),
    address: '127.0.0.1:0',
    onFault: (_, error) => t.fail(String(error)),
  })
  t.teardown(() => server.close(), { order: -1, force: true })
  const share = async (path: string) =>
    (await askOwn(drive.dir, 'POST', '/shares', { body: { path } })).json<{ address: string }>().address
  const get = async (link: string) => {
    const { status, body } = await ask(server.address, 'GET', link)
    return status === 200 ? body.toString().trim() : status
  }

  await a.sh('mkdir recreated; echo old >saved')
  await devices.part()
  await b.sh('mkdir earlier; echo secret >earlier/s')
  await b.drive.journal.settle()
  await a.sh('mkdir earlier later; echo public | tee file recreated/p earlier/p')
  const [saved, inside, file] = await Promise.all(['/saved', '/earlier/p', '/file'].map(share))
  const folders = await Promise.all(['/recreated', '/earlier', '/later'].map(share))
  await a.sh('sed -i s/old/a/ saved')
  t.is(await get(saved), 'a')
  await drive.journal.settle()
  await b.sh('rmdir recreated; mkdir recreated later; echo secret | tee file recreated/s later/s')
  await b.sh('sed -i s/old/b/ saved file')
  await devices.meet()

  t.alike([await get(saved), await get(inside), await get(file)], ['b', 'public', 404])
  for (const link of folders) t.is(await get(`${link}/files/s`), 404)
})

test('work in a folder that WebDAV has replaced meanwhile stays visible', async (t) => {
  const devices = await MountedDevices.start(t, ['a', 'b'])
  const [a, b] = devices.all
  await a.sh('mkdir project next; echo old >project/f; echo new >next/f')
  await devices.part()
  await a.sh('echo thesis >project/added')
  await moveWithin(b.drive, Buffer.from('/next'), Buffer.from('/project'), { replacesAnything: true })
  await devices.meet()
  t.is(await b.sh('cat project/f "project (replaced "*/*'), 'new\nthesis')
})
