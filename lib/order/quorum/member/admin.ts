/** Queries the state of an etcd cluster and changes its membership, through one member. */
import type { Member, MembersResponse, StatusResponse } from '../etcd-api.js'
import { EtcdClient } from '../etcd-client.js'

/** Membership changes go through the Raft log, as calls do. */
const ANSWER_MS = 5000

/** Its methods reject with a GrpcError, whose `details` is a human-readable reason. */
export class MemberAdmin {
  readonly #client: EtcdClient

  private constructor(client: EtcdClient) {
    this.#client = client
  }

  /** `target` is a member's address: see EtcdClient.at. */
  static async at(target: string): Promise<MemberAdmin> {
    return new MemberAdmin(await EtcdClient.at(target))
  }

  status(): Promise<StatusResponse> {
    return this.#ask('Maintenance/Status', {})
  }

  /** The member's own list, which is available even without a majority. */
  async members(): Promise<Member[]> {
    return (await this.#ask<MembersResponse>('Cluster/MemberList', {})).members
  }

  /** A learner has no vote until it is promoted. */
  addLearner(url: string): Promise<MembersResponse & { member: Member }> {
    return this.#ask('Cluster/MemberAdd', { peerUrls: [url], isLearner: true })
  }

  /** Rejects if the learner has not caught up yet. */
  promote(id: string): Promise<MembersResponse> {
    return this.#ask('Cluster/MemberPromote', { id })
  }

  remove(id: string): Promise<MembersResponse> {
    return this.#ask('Cluster/MemberRemove', { id })
  }

  /** Works only on the leader. */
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
