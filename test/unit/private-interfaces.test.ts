/** Every private interface of Node or of a package that dfs uses (docs/internals/architecture.md) is pinned or has a fallback. */
import test from 'brittle'
import { readFileSync } from 'node:fs'
import type { ServerResponse } from 'node:http'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import type { FileHandle } from '../../lib/api.js'
import { sendDirectly } from '../../lib/gateway/direct.js'
import { HEAP_FLAGS, knownFlags } from '../../lib/service/heap-flags.js'
import { REPOSITORY } from '../helpers/run.js'

type Versions = Record<string, string>

/** Each pinned package, with the other pinned packages that load it. */
const PINNED = {
  hyperswarm: [],
  hyperdht: ['hyperswarm'],
  'dht-rpc': ['hyperdht'],
  'udx-native': ['dht-rpc'],
  '@hyperswarm/secret-stream': ['hyperdht'],
  'fuse-native': [],
  '@grpc/grpc-js': [],
}

test('packages whose private parts are used have exact versions in package.json, and no second copy', (t) => {
  const manifest = join(REPOSITORY, 'package.json')
  const { dependencies, optionalDependencies } = JSON.parse(readFileSync(manifest, 'utf8')) as Record<string, Versions>
  const own = createRequire(manifest)
  for (const [name, users] of Object.entries(PINNED)) {
    t.ok(/^\d+\.\d+\.\d+$/.test(dependencies[name] ?? optionalDependencies[name]), name)
    for (const user of users)
      t.is(createRequire(own.resolve(user)).resolve(name), own.resolve(name), `${user} loads it`)
  }
})

test('a flag that Node does not know is left out', (t) => {
  t.alike(knownFlags(['--no-such-flag-of-v8', HEAP_FLAGS[0]]), [HEAP_FLAGS[0]])
})

test('a download goes the usual way where a socket has no private handle', async (t) => {
  const file = { sendTo: () => t.fail('it was sent directly') } as unknown as FileHandle
  t.is(await sendDirectly(file, { socket: {} } as ServerResponse, 7, 1 << 30), 7)
})
