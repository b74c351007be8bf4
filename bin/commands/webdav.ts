import type { Command } from 'commander'
import { addServerOptions, corsOption } from '../http-options.js'
import { turnServer, type Options } from '../turn-server.js'

export function define(command: Command): void {
  addServerOptions(command)
    .description(
      `Turns the daemon's WebDAV server on or off. The server lets file managers and phones open the
drive as a network folder. ACTION is on or off. ADDRESS is PORT or HOST:PORT, by default
127.0.0.1:4002. Clients log in with any user name, and with a token from \`dfs token create\` as the
password.

As long as tokens exist, the server starts again with the daemon, until you run \`dfs webdav off\`.
\`dfs serve --webdav\` starts it in any case.`,
    )
    .addOption(corsOption())
    .addHelpText(
      'after',
      `
Examples:
  dfs webdav on
  dfs token create phone --write
  dfs webdav on 0.0.0.0:4002 --allow-host nas.local
  dfs webdav on --public-url https://dav.example
  dfs webdav off`,
    )
    .action((action: string, address: string | undefined, options: Options) =>
      turnServer(command, 'webdav', action, address, options),
    )
}
