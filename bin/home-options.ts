/** Expands ~ in the options that take a path. Shells do not expand it in `--mount=~/drive`. */
import { existsSync } from 'node:fs'
import type { Command } from 'commander'
import { expandHome } from '../lib/config.js'

/**
 * Recognizes the options by their placeholders: `<dir>` and `<file>` are local paths, and `<path>` is a path in the
 * drive. The global options are expanded by lib/config.ts. `args` are the arguments as they were typed.
 */
export function expandHomeOptions(command: Command, args: readonly string[]): void {
  for (const option of command.options) {
    const name = option.attributeName()
    const value: unknown = command.getOptionValue(name)
    const expand = (one: unknown): unknown => {
      if (typeof one !== 'string') return one
      // A folder in the drive may be named ~, and is reached by quoting it as a separate argument.
      const isExpanded = option.flags.endsWith('<path>')
        ? args.includes(`${option.long}=${one}`)
        : /<(dir|file)>$/.test(option.flags)
      return isExpanded ? localPath(one) : one
    }
    const values: unknown[] = [value].flat()
    const paths = values.map(expand)
    if (paths.some((path, i) => !Object.is(path, values[i])))
      command.setOptionValueWithSource(name, Array.isArray(value) ? paths : paths[0], 'cli')
  }
}

/** Expands a leading ~, unless the path exists literally, in a folder that is named ~. */
export function localPath(text: string): string {
  const expanded = expandHome(text)
  return expanded === text || existsSync(text) ? text : expanded
}
