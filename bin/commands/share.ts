import type { Command } from 'commander'
import { once } from 'node:events'
import { get, type IncomingMessage } from 'node:http'
import { ownSocketPath } from '../../lib/client/http-request.js'
import { codeOf, fail, isDfsError } from '../../lib/errors.js'
import type { AccessFile } from '../../lib/gateway/access-file.js'
import { checkShareable, DEFAULT_UPLOAD_BYTES, idOf, Shares, type Share } from '../../lib/gateway/shares.js'
import { passphraseText } from '../../lib/keys/passphrase-forms.js'
import { readPassphrase } from '../../lib/keys/passphrase.js'
import { rooted } from '../../lib/node-fs/paths.js'
import { socketAddress } from '../../lib/util/socket-address.js'
import { NOT_UTF8 } from '../../lib/util/text.js'
import { openAccess } from '../access.js'
import { run, usage, type Context, type GlobalOptions } from '../context.js'
import { parseExpiry, parseSize } from '../amounts.js'
import { baseOf, httpBase, localLinkNotice, runningDaemon } from '../http-base.js'
import { httpRequest } from '../http-options.js'
import { formatBytes, visible, writeJson, writeLine } from '../output.js'
import { writeTable } from '../table.js'
import { formatTime } from '../time.js'
import { means } from '../spellings.js'

type Options = GlobalOptions & {
  expires: string
  password?: boolean
  passwordFile?: string
  upload?: boolean
  limit?: string
  list?: boolean
  end?: string
  json?: boolean
}

const SERVER_TIMEOUT_MS = 60_000

export function define(command: Command): void {
  command
    .description(
      `Creates a share link for a file or folder. Anyone with the link can view and download it in a
browser, but cannot change anything. This device serves the link, so it must be online with the
daemon running. The link stops working when it expires, or when the file or folder is deleted or
renamed.

With --upload, anyone with the link can add files to a folder instead. They cannot see or replace
the files that are in it.

By default, links work only on this machine. To use them from other machines, first run \`dfs http
on 0.0.0.0:4000\`. On a terminal, the link is then also shown as a QR code.`,
    )
    .option('--expires <time>', 'how long the link works, such as 30min, 12h, 7d, 4w or never', '7d')
    .option('--password', 'protect the link with a password, which you type twice')
    .option('--password-file <file>', 'read that password from a file, or - for standard input')
    .option('--upload', 'let others add files to the folder, without seeing its contents')
    .option('--limit <size>', 'the total size that an upload link accepts, such as 500M (default: 1G)')
    .option('--list', 'list the share links and whether they work')
    .option('--end <id>', 'revoke a link, given by its address or by the id that --list shows')
    .option('--json', 'print JSON')
    .addHelpText(
      'after',
      `
Examples:
  dfs share /photos/summer
  dfs share --expires 4w --password /plans.pdf
  dfs share --upload --limit 5G /photos/wedding
  dfs share --list
  dfs share --end 3f09ab`,
    )
    .action((path: string | undefined, options: Options) =>
      run(command, async (context) => {
        if ([path, options.list, options.end].filter((one) => one !== undefined).length !== 1)
          throw usage('share requires exactly one of PATH, --list and --end ID')
        if (options.upload && path === undefined) throw usage('--upload requires the path of a folder')
        if (options.limit !== undefined && !options.upload) throw usage('--limit requires --upload')
        const limitBytes = options.limit === undefined ? DEFAULT_UPLOAD_BYTES : parseSize('--limit', options.limit)
        const uploadBytes = options.upload ? limitBytes : undefined
        const access = await openAccess(context)
        const shares = new Shares(access)
        if (options.list || (await means('list', context, path))) return list(context, access, options)
        if (options.end !== undefined)
          return context.say(
            `Revoked the link to ${visible(shares.end(/\/s\/([^/?#]+)/.exec(options.end)?.[1] ?? options.end).path)}.`,
          )
        const daemon = await runningDaemon(context)
        const meant = rooted(await context.path(path!, 'followed'))
        await checkShareable(daemon, meant, { shown: path!, isUpload: options.upload === true })
        const expiresMs = parseExpiry(context, options.expires)
        const password = await passwordOf(options)
        const share = await shares.create(meant, {
          expiresMs,
          uploadBytes,
          ...(password !== undefined && { password }),
        })
        // The server starts last, so that a command that fails does not leave it running.
        const { local, outer, isShared } = await serveLinks(context, access).catch((error: unknown) => {
          shares.end(idOf(share))
          throw error
        })
        const url = addressOf(share, outer ?? local)
        if (options.json) return writeJson({ id: idOf(share), url, expiresMs, upload: share.upload })
        if (process.stdout.isTTY && outer) process.stdout.write(`${(await import('uqr')).renderUnicodeCompact(url)}\n`)
        await writeLine(url)
        if (!outer) context.notice(localLinkNotice(isShared))
      }),
    )
}

/** Listing the links makes the server note their items, which a script may move as soon as this command has ended. */
async function serveLinks(context: Context, access: AccessFile): ReturnType<typeof httpBase> {
  const base = await httpBase(context, access)
  const address = socketAddress(ownSocketPath(context.config.store, 'http'))
  const signal = AbortSignal.timeout(SERVER_TIMEOUT_MS)
  const request = get({ socketPath: address.path, path: '/shares', agent: false, signal })
  try {
    const [answer] = (await once(request, 'response')) as [IncomingMessage]
    answer.resume()
    if (answer.statusCode !== 200) throw new Error(`status ${answer.statusCode}`)
    return base
  } catch (error) {
    throw fail('EIO', `no link was created, because the HTTP server has not answered (${codeOf(error)}); try again`)
  } finally {
    address.release()
  }
}

async function list(context: Context, access: AccessFile, { json }: Options): Promise<void> {
  const { http: served, servers } = (await (await context.daemon())?.status()) ?? {}
  const last = access.read().http ?? httpRequest(undefined, context.config)
  const { local, outer } = baseOf({ ...last, address: served ?? last.address, isShared: servers?.http?.isShared })
  const rows = new Shares(access).list().map((share) => ({
    id: idOf(share),
    path: share.path,
    url: addressOf(share, outer ?? local),
    expiresMs: share.expiresMs,
    hasPassword: share.password !== undefined,
    endedMs: share.endedMs ?? null,
    isServed: Boolean(served),
    upload: share.upload,
  }))
  if (!served && rows.some(({ endedMs }) => endedMs === null))
    context.notice('share links do not work while the HTTP server is off; start it with dfs http on')
  if (json) return writeJson(rows)
  if (rows.length === 0) return context.say('Nothing is shared.')
  await writeTable([
    ['ID', 'PATH', 'EXPIRES', 'LINK'],
    ...rows.map(({ id, path, url, expiresMs, endedMs, upload }) => {
      if (endedMs !== null) return [id, visible(path), 'ended', 'the file or folder was deleted or renamed']
      const link = upload
        ? `${url} (uploads: ${formatBytes(upload.usedBytes)} of ${formatBytes(upload.limitBytes)})`
        : url
      return [id, visible(path), expiresMs === null ? 'never' : formatTime(expiresMs), link]
    }),
  ])
}

function addressOf({ secret }: Share, base: string): string {
  return `${base}/s/${secret}`
}

/** Visitors type the password, so it must be text. */
function textOf(password: Buffer): string {
  const text = passphraseText(password)
  if (text === undefined) throw usage(`the password ${NOT_UTF8}`)
  // readPassphrase leaves the end of a line in UTF-16.
  return text.replace(/\n$/, '')
}

async function passwordOf({ password, passwordFile }: Options): Promise<string | undefined> {
  if (passwordFile !== undefined)
    return textOf(await readPassphrase(passwordFile === '-' ? { from: 'stdin' } : { from: 'file', path: passwordFile }))
  if (!password) return undefined
  try {
    return textOf(await readPassphrase({ from: 'prompt', prompt: 'Password for the link: ', confirm: true }))
  } catch (error) {
    if (!isDfsError(error, 'PASSPHRASE_NEEDED') || process.stdin.isTTY) throw error
    throw fail('PASSPHRASE_NEEDED', 'cannot ask for the password without a terminal; use --password-file FILE', error)
  }
}
