/**
 * /api/CALL: a route for each row of the call table that has one. A call that only reads is a GET, and all others are
 * POSTs with a JSON body.
 *
 * A long-running call responds when it is done. A client that accepts text/event-stream gets `progress` events, and
 * then `done` or `failed`.
 */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import type { ConflictSide, DriveApi, OnProgress } from '../api.js'
import type { Snapshot } from '../api/snapshots.js'
import { dispatch, fieldsOf, type Call, type ParamsOf, type Route } from '../calls/call.js'
import { packPath, type Args, type Field } from '../calls/fields.js'
import { CALLS, type CallName, type Rows } from '../calls/table.js'
import { fail } from '../errors.js'
import { pathFields } from '../util/names.js'
import { absolute } from './address.js'
import { FAULT, failureOf, pathFrom, statsFields } from './answers.js'
import { whileConnected } from './cancellation.js'
import { Confirmation } from './confirmation.js'
import { Events } from './events.js'
import type { Host, OnFault } from './host.js'
import { permit } from './permit.js'
import { itemAnswer, recentAnswer, summaryAnswer, undoAnswer } from './recent-answers.js'
import { copyWithin, moveWithin } from './relocate.js'
import { scopedTo } from './scoped-drive.js'
import { trashAnswer, undeleteAnswer } from './trash-answers.js'
import { withSides } from '../calls/results.js'

/** `drive` is confined to the folder of the token. A call that changes the tree has a `confirmation`. */
type Served = { drive: DriveApi; host: Host; confirmation: Confirmation | undefined; signal: AbortSignal }
type Handlers = { [Name in CallName]?: (served: Served, ...params: ParamsOf<Rows[Name]>) => Promise<unknown> }

/** The routes that do more than call the drive, or whose answers contain paths. */
const HANDLERS: Handlers = {
  status: ({ host }) => host.status(),
  lstat: async ({ drive }, path) => ({ ...pathFields(path), ...statsFields(await drive.lstat(path)) }),
  async rename({ drive, confirmation, signal }, from, to) {
    await moveWithin(drive, Buffer.from(from), Buffer.from(to))
    await confirmation!.waitForMoved(Buffer.from(from), Buffer.from(to), signal)
  },
  async copy({ drive, host }, from, to, signal) {
    const confirmation = new Confirmation(host.drive)
    await confirmation.wait(
      await copyWithin(drive, Buffer.from(from), Buffer.from(to), { signal, confirmation }),
      signal,
    )
  },
  forgetPeer: async ({ drive }, address) => ({ wasKnown: await drive.forgetPeer(address) }),
  resolveConflict: async ({ drive }, path, keep) => (await drive.resolveConflict(path, keep)).map(pathFields),
  mergeConflict: async ({ drive }, ...params) => (await drive.mergeConflict(...params)).map(pathFields),
  trash: async ({ drive }, ...params) => trashAnswer(await drive.trash(...params)),
  undelete: async ({ drive }, ...params) => undeleteAnswer(await drive.undelete(...params)),
  recentChanges: async ({ drive }, ...params) => recentAnswer(await drive.recentChanges(...params)),
  mergeSummaries: async ({ drive }, ...params) => (await drive.mergeSummaries(...params)).map(summaryAnswer),
  changeItems: async ({ drive }, ...params) => (await drive.changeItems(...params)).map(itemAnswer),
  undoChange: async ({ drive }, ...params) => undoAnswer(await drive.undoChange(...params)),
  snapshots: async ({ drive }) => (await drive.snapshots()).map(snapshotFields),
  createSnapshot: async ({ drive }, ...params) => snapshotFields(await drive.createSnapshot(...params)),
  async conflicts({ drive }) {
    return (await drive.conflicts()).map((one) =>
      withSides(one, (side: ConflictSide) => ({ ...side, ...pathFields(side.path) })),
    )
  },
  mergeNotices: async ({ drive }) =>
    (await drive.mergeNotices()).map((one) => ({
      ...one,
      ...pathFields(one.path),
      other: one.other && pathFields(one.other),
    })),
  async versions({ drive }, path, options) {
    const log = await drive.versions(path, options)
    return {
      ...log,
      events: log.events.map((e) => ({ ...e, ...pathFields(e.path), from: e.from && pathFields(e.from) })),
    }
  },
}

function snapshotFields(snapshot: Snapshot): object {
  return { ...snapshot, ...pathFields(snapshot.path) }
}

/** An argument of a route. `key` is its name in the request, and `name` its name in the call. */
interface Input {
  key: string
  name: string
  field: Field<unknown>
}
interface Endpoint {
  name: string
  call: Call
  inputs: Input[]
  isReading: boolean
}
type CallRequest = FastifyRequest<{ Querystring: Args; Body: Args }>

export function addCalls(app: FastifyInstance, host: Host, onFault: OnFault): void {
  for (const [name, call] of Object.entries(CALLS)) {
    const { rest } = call
    if (!rest) continue
    const inputs = inputsOf(call, rest)
    const isReading = call.access.startsWith('read')
    app.route({
      method: isReading ? 'GET' : 'POST',
      url: `/api/${rest.name ?? name}`,
      schema: { summary: rest.summary, [isReading ? 'querystring' : 'body']: schemaOf(inputs) },
      // A call without arguments needs no body.
      preValidation: async (request: CallRequest) => {
        if (!isReading) request.body ??= {}
      },
      handler: (request: CallRequest, reply) =>
        answer(host, { name, call, inputs, isReading }, request, reply, onFault),
    })
  }
}

function inputsOf(call: Call, { omits, renames }: Route): Input[] {
  const offered = fieldsOf(call).filter(([name, field]) => field.schema && !omits?.includes(name))
  return offered.map(([name, field]) => ({ key: renames?.[name] ?? name, name, field }))
}

function schemaOf(inputs: Input[]): object {
  const properties: Args = {}
  for (const { key, field } of inputs) {
    properties[key] = field.schema
    if (field.path)
      properties[`${key}Base64`] = {
        ...field.schema,
        description: 'The path in base64, for paths that are not valid UTF-8',
      }
  }
  // A path has two forms, so the schema requires neither.
  const required = inputs.filter(({ field }) => !field.isOptional && !field.path).map(({ key }) => key)
  return { type: 'object', additionalProperties: false, properties, ...(required.length > 0 && { required }) }
}

/** Converts a request's arguments to the form of the control protocol. Throws USAGE if a required path is missing. */
function argsOf(inputs: Input[], given: Args): Args {
  const args: Args = {}
  for (const { key, name, field } of inputs) {
    const isLeftOut = field.isOptional && (given[key] ?? given[`${key}Base64`]) === undefined
    args[name] = field.path && !isLeftOut ? packPath(absolute(pathFrom(given, key))) : given[key]
  }
  return args
}

async function answer(
  host: Host,
  { name, call, inputs, isReading }: Endpoint,
  request: CallRequest,
  reply: FastifyReply,
  onFault: OnFault,
): Promise<unknown> {
  const whole = host.drive
  const args = argsOf(inputs, isReading ? request.query : request.body)
  await permit(whole, request.scope, call, args)
  const events = request.headers.accept?.includes('text/event-stream') ? new Events(reply) : undefined
  try {
    const value = await whileConnected(reply.raw, async (signal) => {
      const onProgress: OnProgress = (progress) => {
        if (signal.aborted) throw fail('EINTR', 'the request was canceled')
        events?.progress(progress)
      }
      const incoming = { args, signal, onProgress, onNotice: () => {}, payload: Buffer.alloc(0) }
      const confirmation = call.changesTree && new Confirmation(whole)
      const served: Served = { drive: scopedTo(whole, request.scope), host, confirmation, signal }
      const result = await dispatch(name, call, incoming, HANDLERS, served)
      await confirmation?.waitForNames(signal)
      return result
    })
    if (!isReading && !call.changesTree) await whole.told?.()
    if (!events) return value ?? {}
    events.end('done', value ?? {})
  } catch (error) {
    if (!events) throw error
    const failure = failureOf(error, host.drive)
    if (!failure) onFault(`handling the call ${name}`, error)
    events.end('failed', failure?.body ?? FAULT)
  }
  return reply
}
