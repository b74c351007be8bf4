import type { Shown } from './pictures.js'

export interface PreviewProps {
  file: Shown
  /** Shows no controls. */
  isSmall?: boolean
  /** Lets the user edit a text file. */
  mayEdit?: boolean
}
