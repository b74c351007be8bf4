/** Mining, proofs and records, for a drive with a chain (docs/reference/chain.md). */
import type { ChainStatus, RecordAnswer, RecordRequest, SettingStatus } from '../api.js'
import { Notary } from '../chain/notary.js'
import type { Inode } from '../tree/inode.js'
import type { ChainEngine } from '../order/chain/engine.js'
import { CausalServices } from './causal-services.js'
import type { OrderHost, OrderServices } from './order-services.js'

export class ChainServices extends CausalServices {
  override readonly hasBlocks = true
  readonly notary: Notary

  constructor(host: OrderHost, engine: ChainEngine) {
    super(host, engine)
    this.notary = host.life.own('intake', new Notary(host, engine))
    host.replicatedSync.blocks.bind(this.notary)
  }

  override found(setUp: () => void): void {
    // Blocks place all entries, from the first one on.
    this.host.replica.share()
    setUp()
  }

  override settings(common: SettingStatus[], isOfFolder: boolean): SettingStatus[] {
    return isOfFolder ? common : [...common, this.notary.miningSetting]
  }

  override set(name: string, value: string | null): boolean {
    if (name === 'mining') this.notary.mining = value
    return name === 'mining'
  }

  override get placeOf(): OrderServices['placeOf'] {
    return (op) => this.notary.placeOf(op)
  }

  override checkConfirms(): void {}
  override chain(blocks: number | undefined): Promise<ChainStatus> | ChainStatus {
    return this.notary.status(blocks)
  }
  override prove(file: () => Inode, path: string, signal?: AbortSignal): Promise<string> {
    return this.notary.prove(file(), path, signal)
  }
  override record(request: RecordRequest, signal?: AbortSignal): Promise<RecordAnswer> {
    return this.notary.record(request, signal)
  }
}
