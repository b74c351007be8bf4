/** Parsing the address of an etcd cluster, as users type it. */
import test from 'brittle'
import { parseEtcdAddress } from '../../lib/order/quorum/address.js'
import { codeOf } from '../helpers/scratch.js'

test('hosts, prefix and files are taken from the address', (t) => {
  t.alike(parseEtcdAddress('etcd://one:2379,[::1],10.0.0.3:99/a/b/?cacert=/x/ca.pem&user=dfs&password=/x/p'), {
    endpoints: ['one:2379', '[::1]:2379', '10.0.0.3:99'],
    prefix: 'a/b',
    cacert: '/x/ca.pem',
    user: 'dfs',
    password: '/x/p',
  })
})

test('what would be misread later is refused', async (t) => {
  const bad = [
    'etcd://',
    'etcd:///family',
    'etcd://host',
    'etcd://host/',
    'etcd://host:0/a',
    'etcd://host:99999/a',
    'etcd://a b/c',
    'etcd://host/a?ca=/x',
    'etcd://host/a?cacert=ca.pem',
    'etcd://host/a?cert=/x',
    'etcd://host/a?user=dfs',
    'etcd://host,/a',
  ]
  for (const text of bad) t.is(await codeOf(() => parseEtcdAddress(text)), 'USAGE', text)
})
