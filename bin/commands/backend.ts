import type { Command } from 'commander'
import type { BackendStatus } from '../../lib/api.js'
import { fail } from '../../lib/errors.js'
import { readBackend } from '../backend-option.js'
import { run, usage, type GlobalOptions } from '../context.js'
import { formatBytes, visible, writeJson, writeLine } from '../output.js'
import { formatTime } from '../time.js'

type Options = GlobalOptions & { cache?: string; json?: boolean }

const NO_BACKUP = 'This is not a backup: the back end cannot be read without this store. Keep a second device.'

export function define(command: Command): void {
  command
    .description(
      `Shows or changes where this device stores file contents. By default they are on the same disk as
the store. A back end moves them, encrypted, to an S3 bucket, to a folder on another file system,
or to the storage of a plug-in. The index, recently written data and a read cache stay on the
local disk. Other devices are not affected.

A back end is not a backup: its data cannot be read without this store's index.`,
    )
    .option('--cache <size>', 'with set: size of the local read cache, such as 50G (default: unchanged, initially 10G)')
    .option('--json', 'with status: print one JSON object')
    .addHelpText(
      'after',
      `
Actions:
  set ADDRESS   choose a back end: s3://BUCKET/PREFIX?endpoint=URL&region=NAME, a folder,
                plugin:PACKAGE, or disk to move everything back to the local disk. The data moves
                in the background, and you can keep using the drive
  move          wait until all data has moved, and verify the objects that you have copied
                yourself; Ctrl-C only stops the waiting
  status        show how much data is stored where (the default)

Like the aws command, set reads the access keys, endpoint, certificate authorities and proxy from
the AWS_* variables and from the profile that AWS_PROFILE names. It saves them, encrypted, in the
store. Run set again when they change, or when the provider's address changes.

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
            throw usage('backend set requires an address: s3://BUCKET/PREFIX?endpoint=URL, a folder, or disk')
          if (context.config.node) throw usage('cannot set the back end of a remote device; run the command there')
          const wanted = await readBackend(context, address, cache)
          const drive = await context.drive()
          if (!drive.setBackend) throw fail('EOPNOTSUPP', 'this device does not support back ends')
          await drive.setBackend(wanted)
          return context.say(
            wanted.address === null
              ? 'Moving the data back to the local disk. Run `dfs backend move` to wait until it is done.'
              : `Moving the data to ${visible(wanted.address)}. Run \`dfs backend move\` to wait until it is done.\n${NO_BACKUP}`,
          )
        }
        const drive = await context.drive()
        if (action === 'move') {
          await context.working((onProgress) => drive.moveSegments?.(onProgress) ?? Promise.resolve())
          const address = (await drive.status()).backend?.address
          return context.say(
            address ? `All data is in ${visible(address)}.\n${NO_BACKUP}` : 'All data is on the local disk.',
          )
        }
        if (action !== undefined && action !== 'status')
          throw usage(`backend expects set, move or status, not '${action}'`)
        const { backend } = await drive.status()
        if (json) return writeJson(backend ?? { address: null })
        for (const line of backend ? lines(backend) : ['No back end is set. All data is on the local disk.'])
          await writeLine(line)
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
    ['back end', address === null ? 'none; moving the data back to the local disk' : visible(address)],
    ['stored', `${formatBytes(storedBytes)} in ${objects} ${objects === 1 ? 'object' : 'objects'}`],
    ['to move', formatBytes(waitingBytes)],
    ['read cache', `${formatBytes(copyBytes)} of at most ${formatBytes(cacheBytes)}`],
    ['requests', `${requests.put} put, ${requests.read} read, ${requests.list} list, ${requests.remove} remove`],
    ...(trouble ? [['problem', `${visible(trouble.why)}, since ${formatTime(trouble.sinceMs)}`]] : []),
  ].map(([label, value]) => `${`${label}:`.padEnd(14)}${value}`)
}
