/** Protects a dialog whose contents would be lost if it closed by accident. */
import { useEffect, useRef } from 'preact/hooks'
import { attempt } from './notices.js'
import { choose } from './questions.js'

export interface Stake {
  title: string
  text: string
  /** The label of the button that closes the dialog anyway. */
  action: string
}

/** Returns `onClose`, changed so that it asks first while something is at stake. So does closing the tab. */
export function useConfirmedClose(stake: Stake | false, onClose: () => void): () => void {
  const isAsking = useRef(false)
  useEffect(() => {
    const warn = (event: BeforeUnloadEvent): void => event.preventDefault()
    if (stake) window.addEventListener('beforeunload', warn)
    return () => window.removeEventListener('beforeunload', warn)
  }, [stake !== false])
  return () => {
    if (!stake) return onClose()
    if (isAsking.current) return
    isAsking.current = true
    attempt(async () => {
      if (await choose(stake.title, stake.text, [stake.action])) onClose()
      isAsking.current = false
    })
  }
}
