/**
 * Generates the command reference from the definitions in bin/commands.
 *
 *   (no option)            write docs/reference/commands.md, as `npm run docs` does
 *   --print                print that page instead
 *   --man VERSION DATE     print the man page
 */
import { writeFileSync } from 'node:fs'
import { parseArgs } from 'node:util'
import { toMan, toMarkdown } from './command-formats.js'
import { readManual } from './command-model.js'

const { values, positionals } = parseArgs({
  options: { print: { type: 'boolean' }, man: { type: 'boolean' } },
  allowPositionals: true,
})
const manual = await readManual()
if (values.man) process.stdout.write(toMan(manual, positionals[0], new Date(positionals[1])))
else if (values.print) process.stdout.write(toMarkdown(manual))
else writeFileSync(new URL('../../../docs/reference/commands.md', import.meta.url), toMarkdown(manual))
