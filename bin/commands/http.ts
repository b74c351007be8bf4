import type { Command } from 'commander'
import { addServerOptions } from '../http-options.js'
import { turnServer, type Options } from '../turn-server.js'

export function define(command: Command): void {
  addServerOptions(command)
    .description(
      `Turns the HTTP server of the running daemon on or off. It serves files, uploads, metrics, and what the
commands do, on 127.0.0.1:4000 if no address is given; programs of other users and machines need a
token. dfs serve --http starts it with the daemon. So does any daemon while links exist, until dfs
http off.`,
    )
    .addHelpText(
      'after',
      `
Examples:
  dfs http on
  curl -F 'file=@photo.jpg' http://localhost:4000/upload
  curl http://localhost:4000/files/photo.jpg
  dfs http on 0.0.0.0:4000 --allow-host nas.local --tls
  dfs http on --public-url https://files.example
  dfs http off`,
    )
    .action((action: string, address: string | undefined, options: Options) =>
      turnServer(command, 'http', action, address, options),
    )
}
