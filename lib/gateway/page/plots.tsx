/** Charts of the last hour and the last day. */
import type { JSX } from 'preact'
import { useEffect, useMemo, useRef, useState } from 'preact/hooks'
import uPlot from 'uplot'
import { addressOf } from './api.js'
import { bytes } from './format.js'
import { useLoaded } from './loader.js'
import { Pending } from './loading.js'
import { storedBytes } from './stored-bytes.js'
import type { Sample, Status } from './types.js'

interface Recent {
  everyMs: number
  hour: Sample[]
  day: Sample[]
}
interface Curve {
  label: string
  color: string
  value(sample: Sample): number | null
}
interface Kind {
  title: string
  text(value: number): string
  curves: Curve[]
  about(samples: readonly Sample[]): string
}

const sum = (samples: readonly Sample[], key: 'in' | 'out'): number =>
  samples.reduce((all, sample) => all + sample[key], 0)

export function Plots({ status }: { status: Status }): JSX.Element {
  const { value: recent, error } = useLoaded<Recent>(addressOf('/history'), { everyMs: 10_000 })
  const [span, setSpan] = useState<'hour' | 'day'>('hour')
  // The server samples storage at most once a minute, so the last sample gets the figures of the status.
  const now = { usedBytes: storedBytes(status), freeBytes: status.disk.freeBytes }
  const samples = useMemo(
    () => (recent?.[span] ?? []).map((sample, i, all) => (i === all.length - 1 ? { ...sample, ...now } : sample)),
    [recent, span, now.usedBytes, now.freeBytes],
  )
  if (!recent) return <Pending error={error} />
  const perSecond = (count: number): number => count / ((span === 'hour' ? recent.everyMs : recent.everyMs * 30) / 1000)
  const kinds: Kind[] = [
    {
      title: 'Traffic',
      text: (value) => `${bytes(value)}/s`,
      about: (all) => `${bytes(sum(all, 'in'))} received, ${bytes(sum(all, 'out'))} sent`,
      curves: [
        { label: 'received', color: '--one', value: (s) => perSecond(s.in) },
        { label: 'sent', color: '--two', value: (s) => perSecond(s.out) },
      ],
    },
    {
      title: 'Storage',
      text: bytes,
      about: (all) => `${bytes(all.at(-1)?.usedBytes ?? 0)} used, ${bytes(all.at(-1)?.freeBytes ?? 0)} free`,
      curves: [{ label: 'used', color: '--one', value: (s) => s.usedBytes }],
    },
    {
      title: 'Latency',
      text: (value) => `${Math.round(value * 10) / 10} ms`,
      about: (all) =>
        all.at(-1)?.rttMs == null
          ? 'no device is connected'
          : `${Math.round(all.at(-1)!.rttMs! * 10) / 10} ms to the nearest device`,
      curves: [{ label: 'to the nearest device', color: '--one', value: (s) => s.rttMs }],
    },
  ]
  return (
    <>
      <p class="views" role="group" aria-label="Time range">
        {(['hour', 'day'] as const).map((one) => (
          <button type="button" aria-pressed={span === one} onClick={() => setSpan(one)} key={one}>
            Last {one}
          </button>
        ))}
      </p>
      {samples.length < 2 ? (
        <p class="quiet">
          {span === 'hour'
            ? 'Collecting data. The charts appear in a few seconds.'
            : 'Collecting data. The charts appear after 10 minutes.'}
        </p>
      ) : (
        <div class="plots">
          {kinds.map((kind) => (
            <Plot kind={kind} samples={samples} key={kind.title} />
          ))}
        </div>
      )}
    </>
  )
}

const HEIGHT_PX = 150
const DARK = matchMedia('(prefers-color-scheme: dark)')

function useIsDark(): boolean {
  const [isDark, set] = useState(DARK.matches)
  useEffect(() => {
    const look = (): void => set(DARK.matches)
    DARK.addEventListener('change', look)
    return () => DARK.removeEventListener('change', look)
  }, [])
  return isDark
}

function Plot({ kind, samples }: { kind: Kind; samples: readonly Sample[] }): JSX.Element {
  const box = useRef<HTMLDivElement>(null)
  const isDark = useIsDark()
  useEffect(() => {
    const element = box.current!
    const color = (name: string): string => getComputedStyle(element).getPropertyValue(name)
    const axis = {
      stroke: color('--quiet'),
      grid: { stroke: color('--line'), width: 1 },
      ticks: { show: false },
      font: '11px system-ui',
    }
    const plot = new uPlot(
      {
        width: element.clientWidth,
        height: HEIGHT_PX,
        legend: { show: false },
        cursor: { show: false },
        scales: { y: { range: (_, __, max) => [0, Math.max(max * 1.1, 1e-3)] } },
        series: [
          {},
          ...kind.curves.map(({ label, color: name }) => ({
            label,
            stroke: color(name),
            width: 2,
            fill: `${color(name).trim()}22`,
            points: { show: false },
          })),
        ],
        axes: [
          {
            ...axis,
            space: 60,
            values: (_, all) => all.map((s) => new Date(s * 1000).toLocaleTimeString([], { timeStyle: 'short' })),
          },
          { ...axis, size: 70, space: 40, values: (_, all) => all.map(kind.text) },
        ],
      },
      [samples.map((s) => s.timeMs / 1000), ...kind.curves.map(({ value }) => samples.map(value))] as uPlot.AlignedData,
      element,
    )
    const observer = new ResizeObserver(() => plot.setSize({ width: element.clientWidth, height: HEIGHT_PX }))
    observer.observe(element)
    return () => {
      observer.disconnect()
      plot.destroy()
    }
  }, [samples, kind.title, isDark])
  return (
    <figure class="plot">
      <figcaption>
        <strong>{kind.title}</strong>
        <span class="quiet">{kind.about(samples)}</span>
      </figcaption>
      <div ref={box} aria-hidden="true" />
      {kind.curves.length > 1 && (
        <p class="legend" aria-hidden="true">
          {kind.curves.map(({ label, color }) => (
            <span style={{ color: `var(${color})` }} key={label}>
              {label}
            </span>
          ))}
        </p>
      )}
    </figure>
  )
}
