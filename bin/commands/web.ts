import type { Command } from 'commander'
import { spawn } from 'node:child_process'
import { ownerLogin } from '../../lib/gateway/tokens.js'
import { openAccess } from '../access.js'
import { programFolder } from '../../lib/util/program-folder.js'
import { run, type GlobalOptions } from '../context.js'
import { httpBase } from '../http-base.js'
import { writeJson } from '../output.js'

type Options = GlobalOptions & { open: boolean; json?: boolean }

export function define(command: Command): void {
  command
    .description(
      `Opens this device's web page in a browser. There you can browse and preview files, restore
previous versions, resolve conflicts, manage share links, and check that the drive is in sync. The
command prints a login link that works once, within ten minutes. The daemon must be running; its
HTTP server is turned on if necessary. For a phone or another computer, first turn it on with
\`dfs http on\` and an address that they can reach.`,
    )
    .option('--no-open', 'only print the link')
    .option('--json', 'print one JSON object')
    .addHelpText(
      'after',
      `
Examples:
  dfs web
  dfs http on 0.0.0.0:4000 && dfs web --no-open`,
    )
    .action((options: Options) =>
      run(command, async (context) => {
        const access = await openAccess(context)
        const { local, outer } = await httpBase(context, access)
        const { secret, token } = ownerLogin(access)
        const { expiresMs } = token
        const url = `${local}/#login=${secret}`
        if (options.json) return writeJson({ url, expiresMs, ...(outer && { outerUrl: `${outer}/#login=${secret}` }) })
        // Always print the address, because there may be no browser here. A script that reads the output gets nothing
        // else.
        process.stdout.write(`${url}\n`)
        if (
          options.open &&
          process.stdout.isTTY &&
          (process.env.DISPLAY || process.env.WAYLAND_DISPLAY || process.platform === 'darwin')
        )
          openBrowser(url)
        else if (process.stdout.isTTY) context.say('Open this address in a browser.')
      }),
    )
}

/** Errors are ignored, because the address has been printed. */
function openBrowser(url: string): void {
  const child = spawn(process.platform === 'darwin' ? 'open' : 'xdg-open', [url], {
    stdio: 'ignore',
    detached: true,
    cwd: programFolder(),
  })
  child.on('error', () => {})
  child.unref()
}
