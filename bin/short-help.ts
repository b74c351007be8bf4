import { COMMANDS } from './commands/index.js'

/** With the other lines, these fit a terminal of 80 by 24 characters. */
const SHOWN = 'mount unmount status key invite join devices web share log trash restore backup conflicts doctor'

export function shortHelp(): string {
  const commands = COMMANDS.filter(({ name }) => SHOWN.split(' ').includes(name))
  return `Usage: dfs COMMAND [options]
An encrypted drive that you mount as a folder, and sync between your devices.

${commands.map(({ name, summary }) => `  ${name.padEnd(11)}${summary}`).join('\n')}

Start with \`dfs mount ~/drive\`. \`dfs help COMMAND\` explains a command, and
\`dfs help all\` lists all commands, global options and exit codes.
`
}
