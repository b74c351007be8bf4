import type { Command } from 'commander'
import { addServerOptions } from '../http-options.js'
import { turnServer, type Options } from '../turn-server.js'

export function define(command: Command): void {
  addServerOptions(command)
    .description(
      `Turns the daemon's HTTP server on or off. The server provides the web page, share links, downloads
and uploads, metrics, and an API. ACTION is on or off. ADDRESS is PORT or HOST:PORT, by default
127.0.0.1:4000. Requests to that address need a token (see \`dfs token\`), a login or a link. Your own
programs need no token on the Unix socket http.sock in the store.

As long as tokens, share links or logins of browsers exist, the server starts again with the
daemon, until you run \`dfs http off\`. \`dfs serve --http\` starts it in any case.`,
    )
    .addHelpText(
      'after',
      `
Examples:
  dfs http on
  curl --unix-socket ~/.local/share/dfs/http.sock -F 'file=@photo.jpg' http://localhost/upload
  curl -H "Authorization: Bearer $TOKEN" http://localhost:4000/files/photo.jpg
  dfs http on 0.0.0.0:4000 --allow-host nas.local
  dfs http on --public-url https://files.example
  dfs http off`,
    )
    .action((action: string, address: string | undefined, options: Options) =>
      turnServer(command, 'http', action, address, options),
    )
}
