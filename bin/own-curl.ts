/** Formats curl commands that reach the HTTP server of a store without a token. */
import { dirname } from 'node:path'
import { ownSocketPath } from '../lib/client/http-request.js'
import { shellWord } from '../lib/util/shell-word.js'
import { MAX_ADDRESS_BYTES } from '../lib/util/socket-address.js'

/** A command that gets `target`, such as /files/. */
export function ownCurl(store: string, target: string): string {
  const word = (text: string): string => shellWord(Buffer.from(text))
  const socket = ownSocketPath(store, 'http')
  const url = word(`http://localhost${target}`)
  return Buffer.byteLength(socket) <= MAX_ADDRESS_BYTES
    ? `curl --unix-socket ${word(socket)} ${url}`
    : `(cd ${word(dirname(socket))} && curl --unix-socket http.sock ${url})`
}
