/** Resumable uploads, tested with a tus client. */
import test from 'brittle'
import { createHash, randomBytes } from 'node:crypto'
import { request } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { Upload, type UploadOptions } from 'tus-js-client'
import { readFile, writeFile } from '../../lib/client/whole-file.js'
import { serveHttp } from '../../lib/gateway/server.js'
import { createToken } from '../../lib/gateway/tokens.js'
import { httpNode, namesIn, type Node, writerOf } from '../helpers/http.js'

const TUS = { 'tus-resumable': '1.0.0' }
const named = (name: string): Record<string, string> => ({
  ...TUS,
  'upload-metadata': `filename ${Buffer.from(name).toString('base64')}`,
})

/** Returns the Content-Location of the last response. */
function upload(
  { server, access }: Node,
  data: Buffer,
  options: Partial<UploadOptions> = {},
  query = '',
): Promise<string | undefined> {
  return new Promise((resolve, reject) => {
    new Upload(data, {
      endpoint: `http://${server.address}/uploads${query}`,
      metadata: { filename: 'photo.jpg' },
      chunkSize: 1_000_000,
      retryDelays: null,
      ...options,
      headers: { ...writerOf(access), ...options.headers },
      onError: reject,
      onSuccess: ({ lastResponse }) => resolve(lastResponse.getHeader('content-location')),
    }).start()
  })
}

/** Sends only part of the announced body, then disconnects. */
function breakOff({ server, access }: Node, path: string, announced: number, part: Buffer): Promise<void> {
  const [host, port] = server.address.split(':')
  return new Promise((resolve) => {
    const sent = request({
      host,
      port,
      method: 'PATCH',
      path,
      agent: false,
      headers: {
        ...TUS,
        ...writerOf(access),
        'upload-offset': '0',
        'content-type': 'application/offset+octet-stream',
        'content-length': String(announced),
      },
    })
    sent.on('error', () => {}).on('close', resolve)
    sent.write(part, () => setTimeout(() => sent.destroy(), 200))
  })
}

async function begin(node: Node, size: number, headers: Record<string, string> = {}): Promise<string> {
  const answer = await node.ask('POST', '/uploads', {
    headers: { ...named('a'), 'upload-length': String(size), ...headers },
  })
  if (answer.status !== 201) throw new Error(`${answer.status} ${answer.body.toString()}`)
  return answer.headers.location!
}

test('a client of tus uploads in parts, and names are given as for /upload', async (t) => {
  const node = await httpNode(t)
  const [one, two] = [randomBytes(3_500_000), randomBytes(10)]
  t.is(await upload(node, one), '/files/photo.jpg')
  t.ok((await readFile(node.drive, '/photo.jpg')).equals(one))
  t.is(await upload(node, one), '/files/photo.jpg', 'the same is there already')
  t.is(await upload(node, two), '/files/photo%20%281%29.jpg')
  t.is(await upload(node, two, {}, '?replace=true'), '/files/photo.jpg')
  t.is(await upload(node, Buffer.alloc(0), { metadata: { filename: '../empty' } }), '/files/empty')
  t.alike(await namesIn(node), ['empty', 'photo (1).jpg', 'photo.jpg'])
  t.alike(node.faults, [])
})

test('an upload that broke off goes on with what is missing', async (t) => {
  const node = await httpNode(t)
  const data = randomBytes(5_000_000)
  const path = await begin(node, data.length)
  await breakOff(node, path, data.length, data.subarray(0, 3_000_000))
  const head = await node.ask('HEAD', path, { headers: TUS })
  const offset = Number(head.headers['upload-offset'])
  t.ok(offset > 0 && offset <= 3_000_000, `${offset} bytes have come`)
  t.absent((await namesIn(node)).includes('a'), 'the file does not appear before it is whole')
  await upload(node, data, { uploadUrl: `http://${node.server.address}${path}` })
  t.ok((await readFile(node.drive, '/a')).equals(data))
  t.is(
    (await node.ask('HEAD', path, { headers: TUS })).headers['upload-offset'],
    String(data.length),
    'who missed the last answer can ask',
  )
  t.alike(await namesIn(node), ['a'])
  t.alike(node.faults, [])
})

test('content that is not what its digest says gets no name', async (t) => {
  const node = await httpNode(t)
  const digest = (text: string): string => `sha-256=:${createHash('sha256').update(text).digest('base64')}:`
  const send = async (text: string) => {
    const path = await begin(node, 5, { 'repr-digest': digest('right') })
    return node.ask('PATCH', path, {
      headers: { ...TUS, 'upload-offset': '0', 'content-type': 'application/offset+octet-stream' },
      body: text,
    })
  }
  const wrong = await send('wrong')
  t.is(wrong.status, 400)
  t.ok(wrong.json<{ message: string }>().message.includes('digest'))
  t.alike(await namesIn(node), [])
  t.is((await send('right')).status, 204)
  t.alike(await namesIn(node), ['a'])
  t.is(
    (
      await node.ask('POST', '/uploads', {
        headers: { ...named('a'), 'upload-length': '5', 'upload-checksum': 'sha1 x' },
      })
    ).status,
    400,
    'a checksum that is not checked is not accepted',
  )
})

test('what is given up, or silent for too long, leaves nothing', async (t) => {
  const node = await httpNode(t, [], { uploadExpiryMs: 300 })
  const given = await begin(node, 5)
  t.is((await namesIn(node)).length, 1)
  t.is((await node.ask('DELETE', given, { headers: TUS })).status, 204)
  t.alike(await namesIn(node), [])
  const old = await begin(node, 5)
  for (let i = 0; i < 100 && (await namesIn(node)).length > 0; i++) await sleep(20)
  t.alike(await namesIn(node), [])
  t.is((await node.ask('HEAD', old, { headers: TUS })).status, 404)
  t.alike(node.faults, [])
})

test('uploads go on at the next server of the drive', async (t) => {
  const node = await httpNode(t)
  const { drive } = node
  const data = randomBytes(3_000_000)
  const digest = `sha-256=:${createHash('sha256').update(data).digest('base64')}:`
  const half = await begin(node, data.length, { 'repr-digest': digest })
  await breakOff(node, half, data.length, data.subarray(0, 2_000_000))
  const arrived = await begin(node, 5, named('b'))
  await node.server.close()
  // Simulate a daemon that stopped after the last byte, but before the file got its name.
  await writeFile(drive, `/.dfs-uploads/${arrived.split('/').at(-1)!}`, 'whole')

  const options = {
    host: { drive, status: () => drive.status() },
    access: node.access,
    address: '127.0.0.1:0',
    onFault: (_: string, error: unknown) => node.faults.push(error),
  }
  const server = await serveHttp(options)
  t.teardown(() => server.close(), { order: 1 })
  const next: Node = { ...node, server }
  const { headers } = await next.ask('HEAD', half, { headers: TUS })
  t.is(headers['upload-length'], String(data.length))
  t.ok(Number(headers['upload-offset']) > 0, 'a part is there')
  t.is(await upload(next, data, { uploadUrl: `http://${server.address}${half}` }), '/files/a')
  t.ok((await readFile(drive, '/a')).equals(data))
  t.is((await next.ask('HEAD', arrived, { headers: TUS })).headers['upload-offset'], '5')
  t.is((await readFile(drive, '/b')).toString(), 'whole')
  t.alike(await namesIn(node), ['a', 'b'])
  t.is((await next.ask('HEAD', '/uploads/..%2Fa', { headers: TUS })).status, 404)
  t.alike(node.faults, [])
})

test('a token for a folder uploads there alone', async (t) => {
  const node = await httpNode(t)
  await node.drive.mkdir('/in')
  await writeFile(node.drive, '/x', '')
  const headers = (mayWrite: boolean): Record<string, string> => ({
    authorization: `Bearer ${createToken(node.access, { folder: '/in', mayWrite }).secret}`,
  })
  const writer = headers(true)
  t.is(await upload(node, Buffer.from('x'), { headers: writer }, '?to=/in'), '/files/in/photo.jpg')
  t.is(
    (await node.ask('POST', '/uploads', { headers: { ...named('a'), 'upload-length': '1', ...writer } })).status,
    403,
  )
  t.is(
    (await node.ask('POST', '/uploads?to=/in', { headers: { ...named('a'), 'upload-length': '1', ...headers(false) } }))
      .status,
    403,
  )
  const others = await begin(node, 1)
  t.is(
    (await node.ask('HEAD', others, { headers: { ...TUS, ...writer } })).status,
    403,
    'nor does it see uploads to elsewhere',
  )
  t.is((await node.ask('POST', '/uploads?to=/none', { headers: { ...named('a'), 'upload-length': '1' } })).status, 404)
  t.is(
    (await node.ask('POST', '/uploads', { headers: { ...TUS, 'upload-length': '1' } })).status,
    400,
    'without a name',
  )
  t.is(
    (
      await node.ask('POST', '/uploads', {
        headers: { ...named('a'), 'upload-length': '1', origin: 'http://evil.example' },
      })
    ).status,
    403,
  )
})
