/** `dfs http`, `dfs s3` and `dfs webdav`: each turns one of the daemon's servers on or off. */
import type { Command } from 'commander'
import { SERVER_TITLES, type ServerKind } from '../lib/client/http-request.js'
import { fail } from '../lib/errors.js'
import { run, usage, type GlobalOptions } from './context.js'
import { gatewayRequest, httpRequest, serverSettings, type ServerOptions } from './http-options.js'
import { ownCurl } from './own-curl.js'
import { tellTransport } from './transport-notices.js'

export type Options = GlobalOptions & ServerOptions

const CREDENTIALS: Record<ServerKind, string> = {
  http: 'tokens, links or logins',
  s3: 'access keys',
  webdav: 'tokens',
}

export function turnServer(
  command: Command,
  kind: ServerKind,
  action: string,
  address: string | undefined,
  options: Options,
): Promise<void> {
  return run(command, async (context) => {
    if (action !== 'on' && action !== 'off') throw usage(`${kind} expects on or off, not '${action}'`)
    const settings = serverSettings(options)
    if (action === 'off' && (address !== undefined || Object.keys(settings).length > 0))
      throw usage(`${kind} off takes no address and no options`)
    const daemon = await context.daemon()
    if (!daemon)
      throw fail('DAEMON_UNREACHABLE', `the daemon is not running; start it with dfs serve --${kind} or dfs mount DIR`)
    const on =
      kind === 'http'
        ? httpRequest(address, context.config, settings)
        : gatewayRequest(kind, address, context.config, settings)
    const answer = await daemon.http(action === 'on' ? on : { address: null, kind })
    if (!answer.address) return context.say(`${SERVER_TITLES[kind]} is off.`)
    const scheme = answer.fingerprint ? 'https' : 'http'
    context.say(
      `Serving ${SERVER_TITLES[kind]} on ${scheme}://${answer.address}${settings.publicUrl ? ` (public URL: ${settings.publicUrl})` : ''}`,
    )
    if (answer.fingerprint) context.say(`The SHA-256 fingerprint of the TLS certificate is ${answer.fingerprint}`)
    tellTransport(context, { ...on, isShared: answer.isShared })
    if (kind === 'http')
      context.say(
        `Your own programs need no token on its socket:\n  ${ownCurl(context.config.store, '/files/')}\nOn the port, send a token from \`dfs token create\`. For a browser, run \`dfs web\`.`,
      )
    if (kind === 'webdav')
      context.say('Log in with any user name, and with a token from `dfs token create --write` as the password.')
    context.say(`As long as it has ${CREDENTIALS[kind]}, it starts with the daemon, until you run \`dfs ${kind} off\`.`)
  })
}
