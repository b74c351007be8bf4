/** Shows a message, in which commands of dfs are enclosed in backticks. */
import type { JSX } from 'preact'

export function WithCommands({ text }: { text: string }): JSX.Element {
  return <>{text.split(/`([a-z][^`]* [^`]*)`/).map((part, i) => (i % 2 === 1 ? <code key={i}>{part}</code> : part))}</>
}
