/** What the list of commands says of each. */
import type { Command } from 'commander'

export interface CommandEntry {
  name: string
  /** As commander writes arguments. */
  arguments: string
  summary: string
  group: keyof typeof GROUPS
  load(): Promise<{ define(command: Command, all: readonly CommandEntry[]): void }>
}

export const GROUPS = {
  everyday: 'Everyday commands:',
  files: 'Files, with or without a mount:',
  settings: 'Settings and storage:',
  maintenance: 'Maintenance:',
  service: 'Daemon and servers:',
  order: 'Strong order and proofs:',
  other: 'Other commands and aliases:',
} as const
