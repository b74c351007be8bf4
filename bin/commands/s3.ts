import type { Command } from 'commander'
import { addServerOptions } from '../http-options.js'
import { turnServer, type Options } from '../turn-server.js'

export function define(command: Command): void {
  addServerOptions(command)
    .description(
      `Turns the S3 gateway of the running daemon on or off: programs that speak S3 read and write the drive.
Folders at its top are buckets. It listens on 127.0.0.1:4001 if no address is given, and ends with
the daemon; dfs serve --s3 begins with it. Clients need a key: dfs token create --s3.`,
    )
    .addHelpText(
      'after',
      `
Examples:
  dfs s3 on
  export $(dfs token create --s3 --write)
  aws --endpoint-url http://127.0.0.1:4001 s3 ls
  dfs s3 on 0.0.0.0:4001 --allow-host nas.local --tls
  dfs s3 on --public-url https://s3.example
  dfs s3 off`,
    )
    .action((action: string, address: string | undefined, options: Options) =>
      turnServer(command, 's3', action, address, options),
    )
}
