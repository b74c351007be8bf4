/** The dashboard queries only metrics and labels that /metrics exports. */
import test from 'brittle'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { DriveStatus } from '../../lib/api.js'
import { Metrics } from '../../lib/gateway/metrics.js'
import { httpNode } from '../helpers/http.js'
import { REPOSITORY } from '../helpers/run.js'

interface Dashboard {
  panels: { title: string; targets: { expr: string; legendFormat: string }[] }[]
  templating: { list: { query: string | { query: string } }[] }
}

const FUNCTIONS = new Set(['rate', 'sum', 'by', 'histogram_quantile', 'label_values'])
/** Labels that Prometheus adds to every series it scrapes. */
const ADDED = ['instance', 'job']

/** The metrics that a query uses, each with the labels that the query refers to. */
function namesIn(query: string): Map<string, string[]> {
  const found = new Map<string, string[]>()
  const grouped = [...query.matchAll(/\bby \(([^)]*)\)/g)].flatMap(([, labels]) => labels.split(/,\s*/))
  const rest = query.replace(/\bby \([^)]*\)/g, '').replace(/\[[^\]]*\]/g, '')
  for (const [, name, matchers = ''] of rest.matchAll(/([a-z_]\w*)(?:\{([^}]*)\})?(?![\w(])/g)) {
    if (!FUNCTIONS.has(name) && !ADDED.includes(name))
      found.set(name, [...grouped, ...[...matchers.matchAll(/(\w+)\s*(?:=~|!~|!=|=)\s*"/g)].map(([, label]) => label)])
  }
  return found
}

/** Labels of all series, by metric. */
function labelsIn(metrics: string): Map<string, Set<string>> {
  const found = new Map<string, Set<string>>()
  for (const [, name, labels = ''] of metrics.matchAll(/^(\w+)(?:\{(.*)\})? \S+$/gm)) {
    const all = found.get(name) ?? new Set(ADDED)
    for (const [, label] of labels.matchAll(/(\w+)="/g)) all.add(label)
    found.set(name, all)
  }
  return found
}

test("a query's metrics and labels are found", (t) => {
  t.alike(
    [...namesIn('histogram_quantile(0.95, sum by (le, route) (rate(a_bucket{x=~"$x", y="1"}[5m])))')],
    [['a_bucket', ['le', 'route', 'x', 'y']]],
  )
  t.alike(
    [...namesIn('a / b{c!="d"}')],
    [
      ['a', []],
      ['b', ['c']],
    ],
  )
})

test('every query of the dashboard asks for metrics and labels that there are', async (t) => {
  const node = await httpNode(t)
  await node.ask('GET', '/files/')
  const status = await node.drive.status()
  // Fake a peer, because this test has no network.
  const peer = { device: 'd', name: 'nas', rttMs: 1, owedToPeer: 0, owedFromPeer: 0, bytesIn: 1, bytesOut: 1 }
  const full = {
    ...status,
    mountpoints: [],
    peers: [peer],
    onlyHere: { bytes: 0, changes: 0 },
    placement: { copiesOwed: 0, bytesOwed: 0 },
  } as unknown as DriveStatus
  const there = labelsIn(`${await new Metrics().text(full)}\n${(await node.ask('GET', '/metrics')).body.toString()}`)
  const { panels, templating } = JSON.parse(
    readFileSync(join(REPOSITORY, 'docs/examples/grafana-dashboard.json'), 'utf8'),
  ) as Dashboard
  for (const { title, targets } of panels) {
    for (const { expr, legendFormat } of targets) {
      const names = namesIn(expr)
      t.ok(names.size > 0, title)
      const shown = [...legendFormat.matchAll(/\{\{(\w+)\}\}/g)].map(([, label]) => label)
      for (const [name, labels] of names) {
        t.ok(there.has(name), `${title}: ${name}`)
        for (const label of [...labels, ...shown]) t.ok(there.get(name)?.has(label), `${title}: ${name} has ${label}`)
      }
    }
  }
  for (const { query } of templating.list)
    if (typeof query !== 'string') for (const name of namesIn(query.query).keys()) t.ok(there.has(name), name)
})
