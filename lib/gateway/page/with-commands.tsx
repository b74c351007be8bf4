/** Shows a message of the daemon, in which commands are enclosed in backticks. */
import type { JSX } from 'preact'

export function WithCommands({ text }: { text: string }): JSX.Element {
  return <>{text.split('`').map((part, i) => (i % 2 === 1 ? <code key={i}>{part}</code> : part))}</>
}
