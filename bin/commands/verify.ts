import blake from '@napi-rs/blake-hash'
import { createReadStream } from 'node:fs'
import { readFile } from 'node:fs/promises'
import type { Command } from 'commander'
import { verifyProof, type Verified } from '../../lib/chain/proof.js'
import { run, usage, type GlobalOptions } from '../context.js'
import { visible, writeJson, writeLine } from '../output.js'
import { formatTime } from '../time.js'

interface Options extends GlobalOptions {
  json?: boolean
  drive?: string
}

export function define(command: Command): void {
  command
    .description(
      `Checks that a file is the one that a proof of \`dfs log PATH --proof\` is about, and says since when it stood in
the drive, and who has signed that. It needs neither the drive nor a network. Exit code 1: the proof does not hold.

Whoever has a drive's full key can make devices of it. So ask people whom you trust for the id of their drive.`,
    )
    .option('--drive <id>', 'it must be this drive, by its id in dfs status')
    .option('--json', 'print one JSON object')
    .addHelpText(
      'after',
      `
Examples:
  dfs verify contract.pdf contract.proof`,
    )
    .action((file: string, proof: string, options: Options) =>
      run(command, async () => {
        const text = await readFile(proof, 'utf8').catch((e: Error) => {
          throw usage(`the proof cannot be read: ${e.message}`)
        })
        const hasher = new blake.Blake3Hasher()
        let size = 0
        try {
          for await (const part of createReadStream(file) as AsyncIterable<Buffer>) {
            hasher.update(part)
            size += part.length
          }
        } catch (e) {
          throw usage(`the file cannot be read: ${(e as Error).message}`)
        }
        const found = verifyProof(text, { size, hash: hasher.digestBuffer() })
        if (options.drive !== undefined && options.drive !== found.drive) {
          throw usage(`the proof is of the drive ${found.drive}`)
        }
        if (options.json) return writeJson({ ...found, time: new Date(found.timeMs).toISOString() })
        await writeLine(`This content stood in the drive ${found.drive} by ${formatTime(found.timeMs)}.`)
        await writeLine(`Block ${found.height} has it, and ${found.confirms} follow.`)
        for (const { name, timeMs } of found.signers)
          await writeLine(`Signed by ${visible(name)}, at ${formatTime(timeMs)} by its clock.`)
        await writeLine(makersWord(found))
      }),
    )
}

function makersWord({ maker, writer, isMajority }: Verified): string {
  if (!maker) return 'Nobody has signed who wrote the content, or how many devices the drive has.'
  const share = `${isMajority ? '' : 'not '}more than half of the ${maker.writers} that could write the drive`
  return `${visible(maker.name)} made this proof, and states that ${visible(writer.name)} wrote it and that the signers are ${share}.`
}
