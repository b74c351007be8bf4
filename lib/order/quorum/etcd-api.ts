/**
 * The part of etcd's v3 API that dfs uses, in the format of @grpc/proto-loader. The field numbers come from etcd's
 * api/etcdserverpb/rpc.proto and api/mvccpb/kv.proto, and are the same from etcd 3.4 to 3.6.
 */

type Fields = Record<string, [type: string, id: number]>

function message(fields: Fields, oneofs: Record<string, string[]> = {}) {
  return {
    fields: Object.fromEntries(
      Object.entries(fields).map(([name, [type, id]]) => {
        const isRepeated = type.endsWith('[]')
        return [name, { type: isRepeated ? type.slice(0, -2) : type, id, ...(isRepeated && { rule: 'repeated' }) }]
      }),
    ),
    oneofs: Object.fromEntries(Object.entries(oneofs).map(([name, oneof]) => [name, { oneof }])),
  }
}

/** One message each way, unless it streams. */
function service(methods: Record<string, [request: string, response: string, streams?: boolean]>) {
  return {
    methods: Object.fromEntries(
      Object.entries(methods).map(([name, [requestType, responseType, streams]]) => [
        name,
        { requestType, responseType, ...(streams && { requestStream: true, responseStream: true }) },
      ]),
    ),
  }
}

export const ETCD_API = {
  nested: {
    mvccpb: {
      nested: {
        KeyValue: message({ key: ['bytes', 1], modRevision: ['int64', 3], value: ['bytes', 5] }),
        Event: message({ type: ['int32', 1], kv: ['KeyValue', 2] }),
      },
    },
    etcdserverpb: {
      nested: {
        ResponseHeader: message({ clusterId: ['uint64', 1], memberId: ['uint64', 2], revision: ['int64', 3] }),
        // ResponseHeader without the ids, for writes: converting them to text takes longer than all other decoding.
        Revision: message({ revision: ['int64', 3] }),
        RangeRequest: message({
          key: ['bytes', 1],
          rangeEnd: ['bytes', 2],
          limit: ['int64', 3],
          sortOrder: ['int32', 5],
          sortTarget: ['int32', 6],
          keysOnly: ['bool', 8],
          countOnly: ['bool', 9],
          minModRevision: ['int64', 10],
          maxModRevision: ['int64', 11],
        }),
        RangeResponse: message({
          header: ['ResponseHeader', 1],
          kvs: ['mvccpb.KeyValue[]', 2],
          more: ['bool', 3],
          count: ['int64', 4],
        }),
        PutRequest: message({ key: ['bytes', 1], value: ['bytes', 2] }),
        PutResponse: message({ header: ['ResponseHeader', 1] }),
        DeleteRangeRequest: message({ key: ['bytes', 1], rangeEnd: ['bytes', 2] }),
        RequestOp: message(
          {
            requestRange: ['RangeRequest', 1],
            requestPut: ['PutRequest', 2],
            requestDeleteRange: ['DeleteRangeRequest', 3],
          },
          { request: ['requestRange', 'requestPut', 'requestDeleteRange'] },
        ),
        ResponseOp: message({ responseRange: ['RangeResponse', 1] }),
        Compare: message(
          {
            result: ['int32', 1],
            target: ['int32', 2],
            key: ['bytes', 3],
            createRevision: ['int64', 5],
            modRevision: ['int64', 6],
          },
          { targetUnion: ['createRevision', 'modRevision'] },
        ),
        TxnRequest: message({ compare: ['Compare[]', 1], success: ['RequestOp[]', 2] }),
        TxnResponse: message({ header: ['Revision', 1], succeeded: ['bool', 2], responses: ['ResponseOp[]', 3] }),
        WatchCreateRequest: message({
          key: ['bytes', 1],
          rangeEnd: ['bytes', 2],
          startRevision: ['int64', 3],
          filters: ['int32[]', 5],
        }),
        WatchRequest: message({ createRequest: ['WatchCreateRequest', 1] }, { requestUnion: ['createRequest'] }),
        WatchResponse: message({
          canceled: ['bool', 4],
          cancelReason: ['string', 6],
          events: ['mvccpb.Event[]', 11],
        }),
        AuthenticateRequest: message({ name: ['string', 1], password: ['string', 2] }),
        AuthenticateResponse: message({ header: ['ResponseHeader', 1], token: ['string', 2] }),
        Member: message({ id: ['uint64', 1], name: ['string', 2], peerUrls: ['string[]', 3], isLearner: ['bool', 5] }),
        MemberListRequest: message({}),
        MemberAddRequest: message({ peerUrls: ['string[]', 1], isLearner: ['bool', 2] }),
        MemberAddResponse: message({ header: ['ResponseHeader', 1], member: ['Member', 2], members: ['Member[]', 3] }),
        MemberRequest: message({ id: ['uint64', 1] }),
        MembersResponse: message({ header: ['ResponseHeader', 1], members: ['Member[]', 2] }),
        StatusRequest: message({}),
        StatusResponse: message({ header: ['ResponseHeader', 1], version: ['string', 2], leader: ['uint64', 4] }),
        KV: service({ Range: ['RangeRequest', 'RangeResponse'], Txn: ['TxnRequest', 'TxnResponse'] }),
        Watch: service({ Watch: ['WatchRequest', 'WatchResponse', true] }),
        Auth: service({ Authenticate: ['AuthenticateRequest', 'AuthenticateResponse'] }),
        Cluster: service({
          MemberAdd: ['MemberAddRequest', 'MemberAddResponse'],
          MemberRemove: ['MemberRequest', 'MembersResponse'],
          MemberList: ['MemberListRequest', 'MembersResponse'],
          MemberPromote: ['MemberRequest', 'MembersResponse'],
        }),
        MoveLeaderRequest: message({ targetId: ['uint64', 1] }),
        MoveLeaderResponse: message({ header: ['ResponseHeader', 1] }),
        Maintenance: service({
          Status: ['StatusRequest', 'StatusResponse'],
          MoveLeader: ['MoveLeaderRequest', 'MoveLeaderResponse'],
        }),
      },
    },
  },
}

/** RangeRequest.SortOrder and SortTarget; Compare.CompareTarget; WatchCreateRequest.FilterType. */
export const ASCEND = 1,
  BY_MOD_REVISION = 3,
  OF_CREATE_REVISION = 1,
  OF_MOD_REVISION = 2,
  NO_DELETES = 1

/** 64-bit numbers are decoded as strings. */
export interface Header {
  clusterId: string
  memberId: string
  revision: string
}
/** `name`: empty until the member has started. */
export interface Member {
  id: string
  name: string
  peerUrls: string[]
  isLearner: boolean
}
export interface MembersResponse {
  header: Header
  members: Member[]
}
/** `leader`: '0' if there is none. */
export interface StatusResponse {
  header: Header
  version: string
  leader: string
}
export interface KeyValue {
  key: Buffer
  value: Buffer
  modRevision: string
}
export interface RangeResponse {
  header: Header
  kvs: KeyValue[]
  more: boolean
  count: string
}
export interface TxnResponse {
  header: Pick<Header, 'revision'>
  succeeded: boolean
  responses: { responseRange?: RangeResponse }[]
}
export interface WatchResponse {
  canceled: boolean
  cancelReason: string
  events: { kv: KeyValue }[]
}
