/** Asks one member of an etcd cluster about the cluster, and changes who belongs to it. */
import type { Member, MembersResponse, StatusResponse } from '../etcd-api.js'
import { EtcdClient } from '../etcd-client.js'

/** Changes of the members go through the log, as calls do. */
const ANSWER_MS = 5000

/** Rejects with a GrpcError: `details` says why, for people. */
export class MemberAdmin {
  readonly #client: EtcdClient

  private constructor(client: EtcdClient) {
    this.#client = client
  }

  /** `target`: of a member, as EtcdClient takes it. */
  static async at(target: string): Promise<MemberAdmin> {
    return new MemberAdmin(await EtcdClient.at(target))
  }

  status(): Promise<StatusResponse> {
    return this.#ask('Maintenance/Status', {})
  }

  /** As that member knows them, also without a majority. */
  async members(): Promise<Member[]> {
    return (await this.#ask<MembersResponse>('Cluster/MemberList', {})).members
  }

  /** It has no vote until it is promoted. */
  addLearner(url: string): Promise<MembersResponse & { member: Member }> {
    return this.#ask('Cluster/MemberAdd', { peerUrls: [url], isLearner: true })
  }

  /** Rejects while it has not caught up. */
  promote(id: string): Promise<MembersResponse> {
    return this.#ask('Cluster/MemberPromote', { id })
  }

  remove(id: string): Promise<MembersResponse> {
    return this.#ask('Cluster/MemberRemove', { id })
  }

  /** Only of the member that leads. */
  async moveLeader(targetId: string): Promise<void> {
    await this.#ask('Maintenance/MoveLeader', { targetId })
  }

  close(): void {
    this.#client.close()
  }

  #ask<T>(method: string, request: object): Promise<T> {
    return this.#client.ask(method, request, ANSWER_MS)
  }
}
