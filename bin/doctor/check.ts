/**
 * The outcome of one check of `dfs doctor`. People paste these texts into bug reports, so a text must contain no key,
 * no path of the user's, and no error message from elsewhere, which might contain one. Use `codeOf` for errors.
 */
export interface Outcome {
  result: 'ok' | 'warning' | 'failed' | 'skipped'
  text: string
  /** Present for a warning or a failure. */
  fix?: string
}

/** How long a check waits for a disk or the network. */
export const WAIT_MS = 3000

export const ok = (text: string): Outcome => ({ result: 'ok', text })
export const skipped = (text: string): Outcome => ({ result: 'skipped', text })
export const warning = (text: string, fix: string): Outcome => ({ result: 'warning', text, fix })
export const failed = (text: string, fix: string): Outcome => ({ result: 'failed', text, fix })

/** The code of an error, such as EACCES. */
export function codeOf(error: unknown): string {
  const code = (error as { code?: unknown } | undefined)?.code
  return typeof code === 'string' && /^\w+$/.test(code) ? code : 'unknown error'
}
