import type { Command } from 'commander'
import type { BackendStatus } from '../../lib/api.js'
import { fail } from '../../lib/errors.js'
import { readBackend } from '../backend-option.js'
import { run, usage, type GlobalOptions } from '../context.js'
import { formatBytes, visible, writeJson, writeLine } from '../output.js'

type Options = GlobalOptions & { cache?: string; json?: boolean }

const NO_BACKUP = 'This is not a backup: the content there cannot be read without this store. Keep a second device.'

export function define(command: Command): void {
  command
    .description(
      `Where this device keeps the content that it holds: on the disk of its store, or, sealed, in a bucket
of any S3 provider, in a folder of another file system, or where a plug-in puts it. The index and
what was just written stay on the disk, with copies of what is read. Other devices notice nothing.

A back end is not a backup: its content cannot be read without this store's index.`,
    )
    .option('--cache <size>', 'with set: what copies on the disk may take, as 50G (default: as before, 10G at first)')
    .option('--json', 'with status: print one JSON object')
    .addHelpText(
      'after',
      `
Actions:
  set ADDRESS   s3://BUCKET/PREFIX?endpoint=URL&region=NAME, a folder, plugin:PACKAGE, or disk, which
                brings all back. Content moves in the background while the drive is in use
  move          waits until all of it has moved; ctrl-C ends the waiting alone
  status        what lies where (the default)

set finds access keys, the endpoint, certificate authorities and a proxy as the aws command does: in
AWS_* variables and in the profile AWS_PROFILE. The store keeps them, sealed. Run set again when
they change, or when the provider has a new address.

Examples:
  AWS_PROFILE=backup dfs backend set 's3://my-bucket/laptop?region=eu-central-1'
  dfs backend set 's3://drive?endpoint=https://nas.local:9000' --cache 50G
  dfs backend set /mnt/nas/dfs && dfs backend move
  dfs backend set disk`,
    )
    .action((action: string | undefined, address: string | undefined, options: Options) =>
      run(command, async (context) => {
        const { cache, json = false } = options
        if (action !== 'set' && (address !== undefined || cache !== undefined))
          throw usage(`backend ${action ?? 'status'} takes no address and no --cache`)
        if (action === 'set') {
          if (address === undefined)
            throw usage('backend set wants an address: s3://BUCKET/PREFIX?endpoint=URL, a folder, or disk')
          if (context.config.node) throw usage('a back end is set on the device itself')
          const wanted = await readBackend(context, address, cache)
          const drive = await context.drive()
          if (!drive.setBackend) throw fail('EOPNOTSUPP', 'this device has no back ends')
          await drive.setBackend(wanted)
          return context.say(
            wanted.address === null
              ? 'Content comes back to the disk of the store. `dfs backend move` waits for it.'
              : `Content goes to ${visible(wanted.address)} from now on. \`dfs backend move\` waits until all is there.\n${NO_BACKUP}`,
          )
        }
        const drive = await context.drive()
        if (action === 'move') {
          await context.working((onProgress) => drive.moveSegments?.(onProgress) ?? Promise.resolve())
          const address = (await drive.status()).backend?.address
          return context.say(
            address
              ? `All content is in ${visible(address)}.\n${NO_BACKUP}`
              : 'All content is on the disk of the store.',
          )
        }
        if (action !== undefined && action !== 'status')
          throw usage(`backend wants set, move or status, not '${action}'`)
        const { backend } = await drive.status()
        if (json) return writeJson(backend ?? { address: null })
        for (const line of backend ? lines(backend) : ['Content is on the disk of the store.']) await writeLine(line)
      }),
    )
}

function lines({
  address,
  objects,
  storedBytes,
  waitingBytes,
  copyBytes,
  cacheBytes,
  trouble,
  requests,
}: BackendStatus): string[] {
  return [
    ['content', address === null ? 'comes back to the disk of the store' : `goes to ${visible(address)}`],
    ['there', `${formatBytes(storedBytes)} in ${objects} ${objects === 1 ? 'object' : 'objects'}`],
    ['on its way', formatBytes(waitingBytes)],
    ['copies here', `${formatBytes(copyBytes)} of at most ${formatBytes(cacheBytes)}`],
    ['requests', `${requests.put} put, ${requests.read} read, ${requests.list} list, ${requests.remove} remove`],
    ...(trouble ? [['trouble', `${visible(trouble.why)}, since ${new Date(trouble.sinceMs).toISOString()}`]] : []),
  ].map(([label, value]) => `${`${label}:`.padEnd(14)}${value}`)
}
