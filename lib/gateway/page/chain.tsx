/** Shows the latest blocks of a drive with a chain, and the coins of each device. */
import type { JSX } from 'preact'
import { addressOf } from './api.js'
import { ago, number, plural } from './format.js'
import { useLoaded } from './loader.js'
import { Pending } from './loading.js'
import type { ChainView, Member } from './types.js'

const LOOK_MS = 5000

export function Chain(): JSX.Element {
  const { value: chain, error } = useLoaded<ChainView>(addressOf('/api/chain?blocks=10'), { everyMs: LOOK_MS })
  if (!chain) return <Pending error={error} />
  const name = (member: Member): string => member.name || member.device.slice(0, 8)
  return (
    <>
      <h2>Chain</h2>
      <p class="facts quiet">
        {plural(chain.height, 'block')}
        {chain.waiting > 0 && `; ${plural(chain.waiting, 'log entry', 'log entries')} waiting for a block`}
        {chain.branches.length > 0 && `; ${plural(chain.branches.length, 'other branch', 'other branches')}`}.
      </p>
      <ul class="cards">
        {chain.blocks.map((block) => (
          <li key={block.hash}>
            <span class={block.changes > 0 ? 'dot on' : 'dot'} aria-hidden="true" />
            <div>
              <strong>{number(block.height)}</strong>
              <span class="quiet">
                {plural(block.changes, 'change')}, mined by {name(block.miner)} {ago(block.timeMs)}
              </span>
            </div>
            <span class="quiet">{plural(block.confirms, 'confirmation')}</span>
          </li>
        ))}
      </ul>
      <p class="facts quiet">Coins: {chain.coins.map((one) => `${name(one)} ${number(one.coins)}`).join(', ')}</p>
    </>
  )
}
