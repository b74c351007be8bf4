import type { Command } from 'commander'
import { createToken, listTokens, revokeToken, type Token } from '../../lib/gateway/tokens.js'
import { openAccess } from '../access.js'
import { run, usage, type Context, type GlobalOptions } from '../context.js'
import { parseExpiry } from '../amounts.js'
import { writeJson, writeLine } from '../output.js'
import { writeTable } from '../table.js'
import { formatTime } from '../time.js'

type Options = GlobalOptions & { write?: boolean; folder?: string; expires?: string; s3?: boolean; json?: boolean }

export function define(command: Command): void {
  command
    .description(
      `Creates, lists and revokes access tokens for this device's HTTP, WebDAV and S3 servers. Clients
need a token to connect over TCP. By default, a token can read the whole drive and
never expires. It is shown only once, when you create it.

HTTP clients send the token in the header \`Authorization: Bearer TOKEN\`, and WebDAV clients use it
as the password. With --s3, you get an access key pair for the S3 gateway instead.`,
    )
    .option('--write', 'with create: also allow changes')
    .option('--folder <path>', 'with create: limit access to this folder of the drive')
    .option('--expires <time>', 'with create: how long the token is valid, such as 30min, 12h, 7d, 4w or never')
    .option('--s3', 'with create: create S3 access keys, and print them as environment variables')
    .option('--json', 'print JSON')
    .addHelpText(
      'after',
      `
Actions:
  create [NAME]   create a token and print it
  list            list the tokens
  revoke NAME     revoke a token, given by its name or id

Examples:
  dfs token create phone --folder /photos --write --expires 4w
  curl -H "Authorization: Bearer $TOKEN" --cacert tls-cert.pem https://nas.local:4000/files/photos/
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
          throw usage('--write, --folder, --expires and --s3 apply only to dfs token create')
        if (isCreating) {
          const expiresMs = parseExpiry(context, options.expires ?? 'never')
          const folder = options.folder === undefined ? '/' : await folderIn(context, options.folder)
          const folderId = folder === '/' ? null : await folderIdIn(context, folder)
          const { token, secret } = createToken(access, {
            name: name ?? '',
            mayWrite: options.write ?? false,
            folder,
            ...(folderId && { folderId }),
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
            ? writeTable([['ID', 'NAME', 'ACCESS', 'FOLDER', 'EXPIRES'], ...tokens.map(row)])
            : context.say('There are no tokens.')
        }
        if (action !== 'revoke') throw usage(`token expects create, list or revoke, not '${action}'`)
        if (name === undefined) throw usage('token revoke requires the name or id of a token')
        const token = revokeToken(access, name)
        context.say(
          `Revoked ${token.name || token.id}, along with any share links and logins that were created with it.`,
        )
      }),
    )
}

/** Without a daemon, the drive has no mount to which the path could refer. */
async function folderIn(context: Context, given: string): Promise<string> {
  return (await context.daemon()) ? (await context.path(given, 'followed')).toString() : given
}

async function folderIdIn(context: Context, folder: string): Promise<string | null> {
  return ((await context.daemon()) ?? (await context.drive())).folderId(folder)
}

function row({ id, name, mayWrite, folder, expiresMs, kind }: Token): string[] {
  return [
    id,
    name,
    `${mayWrite ? 'write' : 'read'}${kind === 's3' ? ' (S3)' : ''}`,
    folder,
    expiresMs === null ? 'never' : formatTime(expiresMs),
  ]
}
