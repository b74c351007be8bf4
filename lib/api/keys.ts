/** The API behind `dfs key --check` and `dfs discard`. lib/api.ts exports these types. */

export interface KeyCheck {
  kind: 'full' | 'read-only' | 'storage'
  /** Whether the drive now remembers that a copy of a full key was checked, which ends the reminder in its status. */
  isRecorded: boolean
  /** Why the check of a full key was not recorded. */
  whyNotRecorded?: string
}

export interface KeysApi {
  /**
   * Verifies a copy of a key. `text` may contain white space and other text around the key. Throws KEY_INVALID for a
   * typo, for the key of another drive, and for a key that was removed.
   */
  checkKey(text: string): Promise<KeyCheck>
  /** The files with content that no other device is known to have. `paths` lists the first 200. */
  soleFiles(): Promise<{ files: number; paths: string[] }>
}
