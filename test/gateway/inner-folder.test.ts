/** A token for a folder at any depth can do everything inside it, through every interface. */
import test from 'brittle'
import { connect } from '../../lib/client/connect.js'
import { checkScope } from '../../lib/gateway/address.js'
import { scopedTo } from '../../lib/gateway/scoped-drive.js'
import { createToken } from '../../lib/gateway/tokens.js'
import { form, httpNode, type Question } from '../helpers/http.js'
import { contents, davNode, fill, hrefsIn, LOCK, setting, type AnyNode } from '../helpers/webdav.js'

const FOLDER = '/people/a b+ü/50% #1?'
const AT = FOLDER.split('/').map(encodeURIComponent).join('/')
const OUTSIDE = { '/people/other': 'secret' }
const LINK = '-> /people/other'

type Step = [status: number, method: string, path: string, question?: Question]

async function prepare(node: AnyNode): Promise<string> {
  await fill(node.drive, { ...OUTSIDE, [`${FOLDER}/d/a`]: 'a', [`${FOLDER}/link`]: LINK })
  return createToken(node.access, { folder: FOLDER, mayWrite: true }).secret
}

/** Returns the steps that got an unexpected status or leaked the secret. */
async function failing(node: AnyNode, secret: string, steps: Step[]): Promise<string[]> {
  const failed: string[] = []
  for (const [expected, method, path, question] of steps) {
    const headers = { authorization: `Bearer ${secret}`, ...question?.headers }
    const { status, body } = await node.ask(method, path, { ...question, headers })
    if (status !== expected || body.includes('secret')) failed.push(`${method} ${path}: ${status} ${body.toString()}`)
  }
  return failed
}

test('over HTTP', async (t) => {
  const node = await httpNode(t)
  const to = (name: string): Question => ({ headers: { destination: `/files${AT}/${name}` } })
  const pair = (from: string, name: string): Question => ({
    body: { from: `${FOLDER}/${from}`, to: `${FOLDER}/${name}` },
  })
  const tus = {
    'tus-resumable': '1.0.0',
    'upload-length': '1',
    'upload-metadata': `filename ${btoa('tus')}`,
    'content-type': 'application/offset+octet-stream',
  }
  t.alike(
    await failing(node, await prepare(node), [
      [200, 'GET', `/files${AT}`],
      [200, 'GET', `/archive?path=${AT}`],
      [200, 'GET', `/find?words=a&path=${AT}`],
      [200, 'GET', `/archive?path=${AT}/d/a&path=${AT}/link`],
      [201, 'PUT', `/files${AT}/x/y?parents=true`, { body: 'y' }],
      [201, 'COPY', `/files${AT}/d`, to('copy')],
      [201, 'MOVE', `/files${AT}/copy`, to('x/moved')],
      [201, 'POST', `/upload?to=${AT}/x`, form([{ name: 'form', data: 'f' }])],
      [201, 'POST', `/uploads?to=${AT}/x`, { headers: tus, body: 't' }],
      [200, 'POST', '/api/copy', pair('x', 'z')],
      [200, 'POST', '/api/rename', pair('z', 'w')],
      [200, 'POST', '/api/sync'],
      [200, 'GET', `/api/stat?path=${AT}/link`],
      [403, 'MOVE', `/files${AT}/link`, to('l')],
      [403, 'GET', `/files${AT}/link`],
      [403, 'PUT', `/files${AT}/link`, { body: 'x' }],
      [403, 'COPY', `/files${AT}/d/a`, to('link')],
      [403, 'POST', `/upload?to=${AT}&replace=true`, form([{ name: 'link', data: 'x' }])],
      [403, 'GET', '/files/people'],
      [403, 'GET', '/archive?path=/people'],
      [403, 'GET', '/api/stat?path=/people/other'],
      [204, 'DELETE', `/files${AT}/link`],
      [204, 'DELETE', `/files${AT}?recursive=true`],
      [201, 'PUT', `/files${AT}/again?parents=true`, { body: 'again' }],
    ]),
    [],
  )
  t.alike(await contents(node.drive), { ...OUTSIDE, [`${FOLDER}/again`]: 'again' })
})

test('over WebDAV', async (t) => {
  const node = await davNode(t)
  const to = (name: string): Question => ({ headers: { destination: `http://${node.server.address}${AT}/${name}` } })
  const secret = await prepare(node)
  const listing = await node.ask('PROPFIND', '/', { headers: { authorization: `Bearer ${secret}` } })
  t.alike(hrefsIn(listing), ['/', '/people/', '/people/a%20b%2B%C3%BC/', `${AT}/`, `${AT}/d/`, `${AT}/d/a`])
  t.alike(
    await failing(node, secret, [
      [405, 'MKCOL', '/people'],
      [405, 'MKCOL', AT],
      [403, 'MKCOL', '/people/new'],
      [201, 'MKCOL', `${AT}/x`],
      [201, 'PUT', `${AT}/x/y`, { body: 'y' }],
      [201, 'COPY', `${AT}/d`, to('copy')],
      [204, 'COPY', `${AT}/x`, to('copy')],
      [204, 'MOVE', `${AT}/copy`, to('d')],
      [207, 'PROPPATCH', AT, { body: setting('<lastmodified>1</lastmodified>') }],
      [403, 'COPY', `${AT}/link`, to('stolen')],
      [403, 'PUT', `${AT}/link`, { body: 'x' }],
      [403, 'MOVE', `${AT}/d`, { headers: { destination: '/people' } }],
      [204, 'DELETE', `${AT}/link`],
      [204, 'DELETE', AT],
      [201, 'MKCOL', AT],
      [201, 'LOCK', `${AT}/new`, { body: LOCK }],
    ]),
    [],
  )
  t.alike(await contents(node.drive), { ...OUTSIDE, [`${FOLDER}/new`]: '' })
})

test('with --node and connect()', async (t) => {
  const node = await httpNode(t)
  const remote = await connect(`http://${node.server.address}`, { token: await prepare(node) })
  t.teardown(() => remote.close())
  const { fs } = remote
  await fs.mkdir(`${FOLDER}/x/y`, { recursive: true })
  await fs.cp(`${FOLDER}/d`, `${FOLDER}/x/y/copy`, { recursive: true, preserveTimestamps: true })
  await fs.utimes(`${FOLDER}/d/a`, 1, 1)
  await fs.rm(`${FOLDER}/link`)
  t.is(await fs.realpath(`${FOLDER}/x/y/copy/a`), `${FOLDER}/x/y/copy/a`)
  await fs.rm(`${FOLDER}/x`, { recursive: true })
  await t.exception(fs.lstat('/people/other'), /token/)
  await t.exception(fs.readdir('/people'), /token/)
  t.alike(await contents(node.drive), { ...OUTSIDE, [`${FOLDER}/d/a`]: 'a' })
})

test('a folder whose name is not UTF-8 confines a link, and takes uploads', async (t) => {
  const node = await httpNode(t)
  const [folder, other] = ['/a/M\xfcller', '/a/M\xf6ller'].map((path) => Buffer.from(path, 'latin1'))
  for (const path of [folder, other]) await node.drive.mkdir(path, { recursive: true })
  await checkScope(node.drive, { folder }, folder)
  await t.exception(checkScope(node.drive, { folder }, other), /token/)
  await t.exception(scopedTo(node.drive, { folder }).stat(other), /token/)
  t.is((await node.ask('POST', '/upload?to=/a/M%FCller', form([{ name: 'f', data: 'f' }]))).status, 201)
  t.ok((await node.ask('GET', '/find?words=f&path=/a/M%FCller')).body.includes('/a/M%FCller/f'))
})
