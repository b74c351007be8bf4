import type { Command } from 'commander'
import { createToken, listTokens, revokeToken, type Token } from '../../lib/gateway/tokens.js'
import { openAccess } from '../access.js'
import { run, usage, type GlobalOptions } from '../context.js'
import { parseSpan } from '../amounts.js'
import { writeJson, writeLine } from '../output.js'
import { writeTable } from '../table.js'

type Options = GlobalOptions & { write?: boolean; folder?: string; expires?: string; s3?: boolean; json?: boolean }

export function define(command: Command): void {
  command
    .description(
      `Makes, lists and revokes tokens for the HTTP server of this device. A token lets programs of other users
and machines in: to read, or with --write to change too; everything, or one folder; for ever, or
until it expires. It is shown once. A request carries it as Authorization: Bearer TOKEN, and WebDAV
clients send it as the password. With --s3 it is a pair of keys for the S3 gateway.`,
    )
    .option('--write', 'create: it may write, too')
    .option('--folder <path>', 'create: only this folder of the drive, and what is in it')
    .option('--expires <time>', 'create: not valid any more after so long: 30m, 12h, 7d, 4w')
    .option('--s3', 'create: keys for clients of S3; prints them as the lines of an environment file')
    .option('--json', 'print JSON')
    .addHelpText(
      'after',
      `
Examples:
  dfs token create phone --folder /photos --write --expires 4w
  curl -H "Authorization: Bearer $TOKEN" http://nas.local:4000/files/photos/
  dfs token create backup --s3 --write --folder /backups
  dfs token list
  dfs token revoke phone`,
    )
    .action((action: string, name: string | undefined, options: Options) =>
      run(command, async (context) => {
        const access = await openAccess(context)
        const isCreating = action === 'create'
        if (
          !isCreating &&
          (options.write || options.folder !== undefined || options.expires !== undefined || options.s3)
        )
          throw usage('--write, --folder, --expires and --s3 go with create')
        if (isCreating) {
          const expiresMs = options.expires === undefined ? null : Date.now() + parseSpan('--expires', options.expires)
          const { token, secret } = createToken(access, {
            name: name ?? '',
            mayWrite: options.write ?? false,
            folder: options.folder ?? '/',
            expiresMs,
            ...(options.s3 && { kind: 's3' as const }),
          })
          if (options.s3)
            return options.json
              ? writeJson({ ...token, secretAccessKey: secret })
              : writeLine(`AWS_ACCESS_KEY_ID=${token.accessKeyId}\nAWS_SECRET_ACCESS_KEY=${secret}`)
          return options.json ? writeJson({ ...token, token: secret }) : writeLine(secret)
        }
        if (action === 'list') {
          if (name !== undefined) throw usage('token list takes no name')
          const tokens = listTokens(access)
          if (options.json) return writeJson(tokens)
          return tokens.length > 0
            ? writeTable([['ID', 'NAME', 'MAY', 'FOLDER', 'EXPIRES'], ...tokens.map(row)])
            : context.say('There are no tokens.')
        }
        if (action !== 'revoke') throw usage(`token wants create, list or revoke, not '${action}'`)
        if (name === undefined) throw usage('token revoke wants the id or the name of a token')
        const token = revokeToken(access, name)
        context.say(
          `${token.name || token.id} is not valid any more, and neither are the links and logins that were made with it.`,
        )
      }),
    )
}

function row({ id, name, mayWrite, folder, expiresMs, kind }: Token): string[] {
  return [
    id,
    name,
    `${mayWrite ? 'write' : 'read'}${kind === 's3' ? ' (S3)' : ''}`,
    folder,
    expiresMs === null ? 'never' : new Date(expiresMs).toISOString(),
  ]
}
