/**
 * `dfs cluster tour`: uploads a file to one node, kills that node, and downloads the file from another. Reads the
 * user's answers from standard input.
 */
import { randomBytes } from 'node:crypto'
import { createInterface } from 'node:readline/promises'
import { fail } from '../../lib/errors.js'
import { encodePath } from '../../lib/gateway/address.js'
import { createToken, LOGIN_MS, revokeToken } from '../../lib/gateway/tokens.js'
import type { Context } from '../context.js'
import { formatBytes } from '../output.js'
import { ownCurl } from '../own-curl.js'
import { writeTable } from '../table.js'
import { sha256 } from '../../lib/util/sigv4.js'
import type { Cluster, ClusterOptions } from './cluster.js'
import type { Node } from './folder.js'
import { accessOfNode, withNode } from './nodes.js'

/** About ten chunks. */
const FILE_BYTES = 1 << 20
const NAME = 'tour.bin'

export async function tour(context: Context, cluster: Cluster, options: ClusterOptions): Promise<void> {
  context.say('1. Starting several nodes that share one encrypted drive:')
  const nodes = await cluster.up(undefined, options)
  try {
    const [first, second] = nodes
    if (!first || !second) throw fail('USAGE', 'the tour needs two nodes; run dfs cluster add first')
    await show(context, cluster, options, first, second)
  } finally {
    // The nodes keep running, even if the tour was interrupted.
    context.say(
      '\nThe nodes are still running. List them with dfs cluster status, or delete them with dfs cluster down --delete.',
    )
  }
}

async function show(
  context: Context,
  cluster: Cluster,
  options: ClusterOptions,
  first: Node,
  second: Node,
): Promise<void> {
  const content = randomBytes(FILE_BYTES)
  const path = await upload(context, first, content)
  context.say(
    `\n2. Uploaded ${formatBytes(FILE_BYTES)} to ${first.name}. You can do the same with: curl -F 'file=@${NAME}' http://localhost:${first.port}/upload`,
  )
  await cluster.settled()
  context.say(
    '   The file was split into encrypted chunks and spread over the nodes. The first node keeps its own copy for two more minutes:\n',
  )
  await showHolders(cluster.nodes, path)

  await cluster.kill(first)
  context.say(`\n3. Killed ${first.name} with kill -9 to simulate a crash.`)
  try {
    if (!(await ask(context, 'Do you want to download the file? (yes/y) '))) return context.say('Skipped the download.')
    const target = `/files${encodePath(Buffer.from(path))}`
    const got = await request(context, second, target)
    const isSame = got.equals(content)
    context.say(`\n4. Downloaded it from ${second.name}: ${ownCurl(second.store, target)}`)
    context.say(`   uploaded    sha256 ${sha256(content)}\n   downloaded  sha256 ${sha256(got)}`)
    if (!isSame) throw fail('EIO', 'the downloaded file differs from the uploaded file')
    context.say('   The files are identical.')
  } finally {
    context.say('')
    await cluster.start(first, { ...options, isSeenThrough: true })
  }
}

/** Returns the path of the uploaded file in the drive. */
async function upload(context: Context, node: Node, content: Buffer): Promise<string> {
  const form = new FormData()
  form.append('file', new Blob([new Uint8Array(content)]), NAME)
  const answer = await request(context, node, '/upload', { method: 'POST', body: form })
  return (JSON.parse(answer.toString()) as { path: string }).path
}

/** Logs in with a token that exists only for this request. */
async function request(context: Context, node: Node, target: string, init: RequestInit = {}): Promise<Buffer> {
  const access = await accessOfNode(node)
  const expiresMs = Date.now() + LOGIN_MS
  const { token, secret } = createToken(access, { name: 'dfs cluster tour', mayWrite: true, expiresMs })
  try {
    const headers = { authorization: `Bearer ${secret}` }
    return await bodyAt(context, `http://localhost:${node.port}${target}`, { ...init, headers })
  } finally {
    revokeToken(access, token.id)
  }
}

async function bodyAt(context: Context, url: string, init: RequestInit): Promise<Buffer> {
  const answer = await fetch(url, { ...init, signal: context.signal }).catch((error: unknown) => {
    throw context.signal.aborted ? fail('EINTR', 'interrupted') : fail('EIO', `${url} is not responding`, error)
  })
  const body = Buffer.from(await answer.arrayBuffer())
  if (!answer.ok) throw fail('EIO', `${url} returned status ${answer.status}: ${body.toString().slice(0, 500)}`)
  return body
}

async function showHolders(nodes: readonly Node[], path: string): Promise<void> {
  // Ask every node, because each has the most accurate view of its own chunks.
  const known = await Promise.all(
    nodes.map(async (node) => {
      const chunks = await withNode(node, async (client) => {
        const { device } = await client.status()
        return (await client.chunksOf(path)).chunks.map(({ id, length, holders }) => ({
          id,
          length,
          isHere: holders.some((holder) => holder.device === device),
        }))
      })
      return { node, chunks: chunks ?? [] }
    }),
  )
  const all = known.find(({ chunks }) => chunks.length > 0)?.chunks ?? []
  await writeTable([
    ['   CHUNK', 'SIZE', 'STORED ON'],
    ...all.map(({ id, length }, i) => [
      `   ${id.slice(0, 12)}`,
      formatBytes(length),
      known
        .filter(({ chunks }) => chunks[i]?.isHere)
        .map(({ node }) => node.name)
        .join(', '),
    ]),
  ])
}

/** The end of the input counts as no. */
async function ask(context: Context, question: string): Promise<boolean> {
  process.stdout.write(`\n${question}`)
  const input = createInterface({ input: process.stdin, crlfDelay: Infinity })
  const end = () => input.close()
  context.signal.addEventListener('abort', end)
  try {
    for await (const line of input) return /^y(es)?$/i.test(line.trim())
    if (context.signal.aborted) throw fail('EINTR', 'interrupted')
    return false
  } finally {
    context.signal.removeEventListener('abort', end)
    input.close()
  }
}
