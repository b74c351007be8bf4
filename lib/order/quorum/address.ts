/**
 * The address of a drive's etcd cluster:
 * etcd://HOST:PORT,HOST:PORT/PREFIX?cacert=FILE&cert=FILE&key=FILE&user=NAME&password=FILE
 *
 * The address is part of the drive's metadata, which is replicated to all devices. So it contains no secrets, only the
 * paths of files that each device has locally.
 */
import { isAbsolute } from 'node:path'
import { fail } from '../../errors.js'

export interface EtcdAddress {
  /** 'HOST:PORT' each. */
  endpoints: string[]
  /** The prefix of all keys of the drive. */
  prefix: string
  /** Absolute paths. With `cacert`, or `cert` and `key`, the connection is encrypted by TLS. */
  cacert?: string
  cert?: string
  key?: string
  user?: string
  /** Path of a file with the password of `user`. */
  password?: string
}

const SCHEME = 'etcd://'
const EXAMPLE = 'as etcd://HOST:PORT/NAME'
const FILES = ['cacert', 'cert', 'key', 'password'] as const
const ENDPOINT = /^(\[[0-9a-fA-F:.]+\]|[A-Za-z0-9._-]+)(?::(\d{1,5}))?$/
const DEFAULT_PORT = '2379'

export function isEtcdAddress(text: string): boolean {
  return text.startsWith(SCHEME)
}

/** Throws USAGE for an invalid address. */
export function parseEtcdAddress(text: string): EtcdAddress {
  const [, hosts, prefix, query] = /^etcd:\/\/([^/?]*)(?:\/([^?]*))?(?:\?(.*))?$/.exec(text) ?? []
  if (!hosts) throw fail('USAGE', `"${text}" is not the address of an etcd cluster; write it ${EXAMPLE}`)
  const endpoints = hosts.split(',').map((host) => {
    const [, name, port = DEFAULT_PORT] = ENDPOINT.exec(host) ?? []
    const isPort = Number(port) >= 1 && Number(port) <= 65_535
    if (!name || !isPort) throw fail('USAGE', `"${host}" is not a valid etcd member address; write it as HOST:PORT`)
    return `${name}:${port}`
  })
  const name = prefix?.replace(/\/+$/, '')
  if (!name)
    throw fail(
      'USAGE',
      `the etcd address needs a NAME, which is the drive's own prefix in the cluster; write it ${EXAMPLE}`,
    )
  const address: EtcdAddress = { endpoints, prefix: name }
  for (const [option, value] of new URLSearchParams(query)) {
    if (option === 'user') address.user = value
    else if (!isFile(option))
      throw fail(
        'USAGE',
        `unknown option "${option}" in the etcd address; valid options are: ${FILES.join(', ')}, user`,
      )
    else if (!isAbsolute(value))
      throw fail('USAGE', `${option} must be the absolute path of a file that exists on every device, not "${value}"`)
    else address[option] = value
  }
  if ((address.cert === undefined) !== (address.key === undefined))
    throw fail('USAGE', 'a certificate and its key must be specified together: cert=FILE&key=FILE')
  if ((address.user === undefined) !== (address.password === undefined))
    throw fail('USAGE', 'a user and a password file must be specified together: user=NAME&password=FILE')
  return address
}

function isFile(option: string): option is (typeof FILES)[number] {
  return (FILES as readonly string[]).includes(option)
}
