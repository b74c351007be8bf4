import blake from '@napi-rs/blake-hash'
import { createReadStream } from 'node:fs'
import { readFile } from 'node:fs/promises'
import type { Command } from 'commander'
import { verifyProof, type Verified } from '../../lib/chain/proof.js'
import { run, usage, type GlobalOptions } from '../context.js'
import { visible, writeJson, writeLine } from '../output.js'
import { formatTime } from '../time.js'
import { decodeText } from '../../lib/util/text.js'

interface Options extends GlobalOptions {
  json?: boolean
  drive?: string
}

export function define(command: Command): void {
  command
    .description(
      `Checks a file against a proof from \`dfs log PATH --proof\`. It shows by what time the file was in
the drive, and which devices have signed that. It needs neither the drive nor a network
connection. Exits with code 1 if the proof is invalid.

Anyone with a drive's full key can add devices that sign proofs. Get the id of the drive from
someone you trust, and pass it with --drive.`,
    )
    .option('--drive <id>', 'require that the proof comes from the drive with this id')
    .option('--json', 'print one JSON object')
    .addHelpText(
      'after',
      `
Examples:
  dfs verify contract.pdf contract.proof`,
    )
    .action((file: string, proof: string, options: Options) =>
      run(command, async () => {
        const text = await readFile(proof).then(decodeText, (e: Error) => {
          throw usage(`cannot read the proof: ${e.message}`)
        })
        const hasher = new blake.Blake3Hasher()
        let size = 0
        try {
          for await (const part of createReadStream(file) as AsyncIterable<Buffer>) {
            hasher.update(part)
            size += part.length
          }
        } catch (e) {
          throw usage(`cannot read the file: ${(e as Error).message}`)
        }
        const found = verifyProof(text, { size, hash: hasher.digestBuffer() })
        if (options.drive !== undefined && options.drive.trim().toLowerCase() !== found.drive) {
          throw usage(`the proof comes from a different drive, ${found.drive}`)
        }
        if (options.json) return writeJson({ ...found, time: new Date(found.timeMs).toISOString() })
        await writeLine(`This file was in the drive ${found.drive} no later than ${formatTime(found.timeMs)}.`)
        await writeLine(`It is recorded in block ${found.height}. Confirmations: ${found.confirms}.`)
        for (const { name, timeMs } of found.signers)
          await writeLine(`Signed by ${visible(name)} at ${formatTime(timeMs)}, according to its clock.`)
        await writeLine(makersWord(found))
      }),
    )
}

function makersWord({ maker, writer, isMajority }: Verified): string {
  if (!maker) return 'The proof has no signed statement of who wrote the file, or of how many devices the drive has.'
  const share = `${isMajority ? '' : 'not '}more than half of the ${maker.writers} devices with write access`
  return `${visible(maker.name)} created this proof. It states that ${visible(writer.name)} wrote the file, and that the signers are ${share}.`
}
