/** The types of alerts: docs/reference/alerts.md. */

export interface Alert {
  state: 'begun' | 'repeated' | 'ended'
  /** Later versions may add codes. */
  code: string
  level: 'warning' | 'danger'
  title: string
  text: string
  advice?: string | undefined
  atMs: number
}

/** Something that is wrong now. It becomes an alert once it has lasted for `afterMs`, and again if `count` grows. */
export interface Condition extends Omit<Alert, 'state' | 'atMs'> {
  afterMs: number
  count: number
}

export type Channel = 'desktop' | 'command'

export interface Delivery extends Alert {
  channel: Channel
  /** Why the last attempt failed. Null: it was delivered. */
  error: string | null
}

export interface AlertsReport {
  conditions: Condition[]
  /** The latest deliveries, oldest first. After a test, only those of the test. */
  sent: Delivery[]
}
