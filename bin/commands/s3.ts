import type { Command } from 'commander'
import { addServerOptions } from '../http-options.js'
import { turnServer, type Options } from '../turn-server.js'

export function define(command: Command): void {
  addServerOptions(command)
    .description(
      `Turns the daemon's S3 gateway on or off. The gateway lets S3 clients read and write the drive,
with each top-level folder as a bucket. ACTION is on or off. ADDRESS is PORT or HOST:PORT, by
default 127.0.0.1:4001. Clients need an access key from \`dfs token create --s3\`.

As long as access keys exist, the gateway starts again with the daemon, until you run \`dfs s3 off\`.
\`dfs serve --s3\` starts it in any case.`,
    )
    .addHelpText(
      'after',
      `
Examples:
  dfs s3 on
  export $(dfs token create --s3 --write)
  aws --endpoint-url http://127.0.0.1:4001 s3 ls
  dfs s3 on 0.0.0.0:4001 --allow-host nas.local
  dfs s3 on --public-url https://s3.example
  dfs s3 off`,
    )
    .action((action: string, address: string | undefined, options: Options) =>
      turnServer(command, 's3', action, address, options),
    )
}
