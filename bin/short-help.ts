import { COMMANDS } from './commands/index.js'

/** With the other lines, these fit a terminal of 80 by 24 characters. */
const SHOWN = 'mount unmount status key invite join devices web share trash restore backup conflicts doctor'
/** The other commands that the guide uses. */
const ALSO = `Also: adopt alerts config create discard evict fsck gc get http local log
  mailbox passphrase pause peers pin put quorum repair resume s3 scrub serve
  service snapshot stop sync token unpin webdav`

export function shortHelp(): string {
  const commands = COMMANDS.filter(({ name }) => SHOWN.split(' ').includes(name))
  return `Usage: dfs COMMAND [options]
An encrypted drive that you mount as a folder, and sync between your devices.

${commands.map(({ name, summary }) => `  ${name.padEnd(11)}${summary}`).join('\n')}
${ALSO}

Start with \`dfs mount ~/drive\`. \`dfs help COMMAND\` explains a command, and
\`dfs help all\` lists all commands, global options and exit codes.
`
}
