import type { Command } from 'commander'
import { metadataAdvice } from '../../lib/status/metadata-findings.js'
import { parseSize } from '../amounts.js'
import { run, usage, type GlobalOptions } from '../context.js'
import { chunks, isWhole, tellDanger } from '../damage-report.js'
import { EXIT } from '../exit-codes.js'
import { formatBytes, visible, writeJson, writeLine } from '../output.js'

type Options = GlobalOptions & { rate?: string; restart?: boolean; json?: boolean }

export function define(command: Command): void {
  command
    .description(`Reads all data on this device and verifies its checksums, and then checks the metadata. Damaged
data is replaced with copies from other devices. If damage remains, the command lists it and exits
with code 5. You can run it while the drive is mounted. Ctrl-C stops it, and the next scrub
resumes from that point.

The daemon also runs a slow scrub in the background every 30 days. --rate sets its speed.`)
    .option('--rate <size>', 'only set the speed of background scrubs on this device, in bytes per second, such as 20M; 0 turns them off')
    .option('--restart', 'start from the beginning instead of resuming')
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Examples:
  dfs scrub
  dfs scrub --rate 20M
  dfs scrub --json | jq -r '.left.paths[]'`)
    .action(({ rate, restart = false, json = false }: Options) => run(command, async (context) => {
      if (rate !== undefined) {
        if (restart) throw usage('--rate does not start a scrub, so it cannot be combined with --restart')
        const bytesPerS = parseSize('--rate', rate, ', or 0', true)
        await (await context.drive()).setScrubRate(bytesPerS)
        if (json) return writeJson({ rate: bytesPerS })
        return context.say(bytesPerS === 0 ? 'Background scrubbing is off.' : `Background scrubbing now reads ${formatBytes(bytesPerS)}/s.`)
      }
      const drive = await context.drive()
      const report = await context.working((onProgress) => drive.scrub({ restart }, onProgress))
      const { problems = [] } = report
      const unrepaired = problems.filter(({ mended }) => !mended)
      if (json) {
        await writeJson(report)
        return isWhole(report.left) && unrepaired.length === 0 ? EXIT.ok : EXIT.damaged
      }
      context.say(`Verified ${chunks(report.chunks)} (${formatBytes(report.bytes)}): ${report.found === 0 ? `no damage found${problems.length > 0 ? ' in them' : ''}` : `${report.found} damaged, ${report.mended} repaired`}`)
      for (const { detail, mended } of problems) await writeLine(`${mended ? 'repaired' : 'metadata'}: ${visible(detail)}`)
      if (unrepaired.length > 0) context.warn(`the metadata is damaged. ${metadataAdvice(unrepaired)}`)
      const code = await tellDanger(context, report.left)
      return unrepaired.length > 0 ? EXIT.damaged : code
    }))
}
