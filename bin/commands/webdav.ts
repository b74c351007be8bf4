import type { Command } from 'commander'
import { addServerOptions, corsOption } from '../http-options.js'
import { turnServer, type Options } from '../turn-server.js'

export function define(command: Command): void {
  addServerOptions(command)
    .description(
      `Turns the WebDAV server of the running daemon on or off: file managers and phones open the drive as a
network folder. It listens on 127.0.0.1:4002 if no address is given, and ends with the daemon; dfs
serve --webdav begins with it. Other users and machines log in with any name, and a token as the
password: dfs token create.`,
    )
    .addOption(corsOption())
    .addHelpText(
      'after',
      `
Examples:
  dfs webdav on
  dfs token create phone --write
  dfs webdav on 0.0.0.0:4002 --allow-host nas.local --tls
  dfs webdav on --public-url https://dav.example
  dfs webdav off`,
    )
    .action((action: string, address: string | undefined, options: Options) =>
      turnServer(command, 'webdav', action, address, options),
    )
}
