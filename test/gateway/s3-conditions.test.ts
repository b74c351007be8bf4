/** When conditional writes race, exactly one wins. */
import test, { type Assert } from 'brittle'
import { setTimeout as sleep } from 'node:timers/promises'
import { writeFile } from '../../lib/client/whole-file.js'
import type { Answer } from '../helpers/http.js'
import { orderedDrives, TestQuorum } from '../helpers/quorum.js'
import { outcomeOf, s3Node, s3NodeFor, uploadParts, type S3Node } from '../helpers/s3-gateway.js'

type Headers = Record<string, string>
/** Prepares a write to `path`, and returns a function that sends its final request. */
type Writer = (node: S3Node, path: string, content: string) => Promise<(headers: Headers) => Promise<Answer>>

const WRITERS: Record<string, Writer> = {
  put: async (node, path, body) => (headers) => node.s3('PUT', path, { body, headers }),
  parts: (node, path, body) => uploadParts(node, path, [body]),
  copy: async (node, path, body) => {
    await node.ok('PUT', `${path}-${body}`, { body })
    return (headers) => node.s3('PUT', path, { headers: { ...headers, 'x-amz-copy-source': `${path}-${body}` } })
  },
}

async function race(t: Assert, nodes: readonly S3Node[]): Promise<void> {
  await nodes[0].ok('PUT', '/bucket')
  for (const node of nodes) while ((await node.s3('HEAD', '/bucket')).status !== 200) await sleep(5)
  for (const [name, writer] of Object.entries(WRITERS)) {
    const path = `/bucket/${name}`
    let headers: Headers = { 'if-none-match': '*' }
    for (let round = 0; round < 3; round++) {
      const writes = []
      for (let i = 0; i < 4; i++) writes.push(await writer(nodes[i % nodes.length], path, `${round}-${i}`))
      const outcomes = (await Promise.all(writes.map((write) => write(headers)))).map(outcomeOf)
      t.alike([...outcomes].sort(), [200, ...Array<string>(3).fill('PreconditionFailed')], `${name}, round ${round}`)
      const winner = outcomes.indexOf(200)
      const stored = await nodes[winner % nodes.length].s3('GET', path)
      t.is(stored.body.toString(), `${round}-${winner}`)
      headers = { 'if-match': stored.headers.etag! }
    }
    const [deleted, put] = await Promise.all([
      nodes[0].s3('DELETE', path, { headers }),
      nodes.at(-1)!.s3('PUT', path, { headers, body: 'last' }),
    ])
    t.is([deleted, put].filter(({ status }) => status < 300).length, 1, 'a delete against a put')
  }
  for (const node of nodes) t.alike(node.faults, [])
}

test('a conditional write has one winner on one gateway', async (t) => {
  await race(t, [await s3Node(t)])
})

test('a conditional write has one winner on all gateways of a quorum drive', async (t) => {
  const drives = await orderedDrives(t, 2, new TestQuorum({ delayMs: 4 }))
  const [a, b] = [await s3NodeFor(t, drives[0]), await s3NodeFor(t, drives[1])]
  await race(t, [a, b])
  const { headers } = await a.s3('PUT', '/bucket/large', { body: Buffer.alloc(200_000, 1) })
  while ((await b.s3('HEAD', '/bucket/large')).status !== 200) await sleep(5)
  await b.ok('PUT', '/bucket/large', { headers: { 'if-match': headers.etag! } })

  await writeFile(b.drive, '/bucket/mounted', 'from a mount')
  await b.drive.sync()
  const { etag } = (await b.s3('HEAD', '/bucket/mounted')).headers
  t.is((await a.s3('PUT', '/bucket/mounted', { headers: { 'if-match': etag! } })).status, 200, 'written on a mount')
})

test('a delete honours its conditions', async (t) => {
  const node = await s3Node(t)
  await node.ok('PUT', '/bucket')
  await node.ok('PUT', '/bucket/a', { body: 'content' })
  const { etag, 'last-modified': modified } = (await node.s3('HEAD', '/bucket/a')).headers
  const right = { 'if-match': etag!, 'x-amz-if-match-size': '7', 'x-amz-if-match-last-modified-time': modified! }
  for (const name of Object.keys(right)) {
    t.is((await node.s3('DELETE', '/bucket/a', { headers: { ...right, [name]: '1' } })).status, 412, name)
  }
  for (const field of ['<ETag>1</ETag>', '<Size>1</Size>', '<LastModifiedTime>2001-01-01</LastModifiedTime>']) {
    const body = `<Delete><Object><Key>a</Key>${field}</Object></Delete>`
    t.ok((await node.ok('POST', '/bucket?delete', { body })).includes('PreconditionFailed'), field)
  }
  await node.ok('DELETE', '/bucket/a', { headers: right })
  t.is((await node.s3('HEAD', '/bucket/a')).status, 404)
})

test('a condition that began a multipart upload is checked when it is completed', async (t) => {
  const node = await s3Node(t)
  await node.ok('PUT', '/bucket')
  const complete = await uploadParts(node, '/bucket/a', ['late'], { headers: { 'if-none-match': '*' } })
  await node.ok('PUT', '/bucket/a', { body: 'first' })
  t.is(outcomeOf(await complete()), 'PreconditionFailed')
})
