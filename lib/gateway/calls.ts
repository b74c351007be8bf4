/**
 * /api/CALL: what the command line does. One table says what each call takes and gives; routes, checks, and the OpenAPI document come
 * from it. A call that only reads is a GET, all others are POSTs with a JSON body.
 *
 * Long work answers when it is done, or tells how it goes to clients that accept text/event-stream: `progress`, then `done` or `failed`.
 */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import type { ConflictSide, DriveApi, FileChunksOptions, Keep, OnProgress } from '../api.js'
import { fail } from '../errors.js'
import { MAX_FILE_CHUNKS } from '../limits.js'
import { absolute, checkScope, checkWhole } from './address.js'
import { pathFields } from '../util/names.js'
import { recordRequest } from '../service/record-request.js'
import { FAULT, failureOf, pathFrom, statsFields } from './answers.js'
import { whileConnected } from './cancellation.js'
import { Events } from './events.js'
import type { Host, OnFault } from './host.js'
import { copyWithin, moveWithin } from './relocate.js'
import { scopedTo } from './scoped-drive.js'

type Args = Record<string, unknown>
interface Work { args: Args; path: (name: string) => Buffer; onProgress: OnProgress; signal: AbortSignal }

interface Call {
  name: string
  about: string
  /** GET. */
  isReading?: true
  /** Arguments that are paths; the others are in `takes`. Absent: the call is about the whole drive. */
  paths?: readonly string[]
  /** Those of `paths` that may be symlinks for a token of one folder, because the call does not follow them. */
  itself?: readonly string[]
  takes?: Record<string, object>
  needs?: readonly string[]
  /** What was there before may lie outside of a token's folder by now, or have been there: not for a token of one folder. */
  isPast?: true
  run(drive: DriveApi, work: Work): Promise<unknown>
}

const text = { type: 'string', minLength: 1 }
const flag = { type: 'boolean' }
const count = { type: 'integer', minimum: 0 }

const CALLS: readonly Call[] = [
  { name: 'stat', about: 'What a path is', isReading: true, paths: ['path'], itself: ['path'], run: async (drive, { path }) => ({ ...pathFields(path('path')), ...statsFields(await drive.lstat(path('path'))) }) },
  { name: 'mkdir', about: 'Make a folder', paths: ['path'], takes: { parents: flag }, run: (drive, { args, path }) => drive.mkdir(path('path'), { recursive: args.parents === true }) },
  { name: 'remove', about: 'Remove a file, or a folder', paths: ['path'], itself: ['path'], takes: { recursive: flag }, run: (drive, { args, path }) => drive.rm(path('path'), { recursive: args.recursive === true }) },
  { name: 'rename', about: 'Rename or move; a file that is there is replaced', paths: ['from', 'to'], itself: ['to'], run: (drive, { path }) => moveWithin(drive, path('from'), path('to')) },
  { name: 'copy', about: 'Copy a file, or a folder with all that is in it', paths: ['from', 'to'], run: (drive, { path, signal }) => copyWithin(drive, path('from'), path('to'), { signal }) },
  { name: 'versions', about: 'What happened to a file, or in a folder', isReading: true, isPast: true, paths: ['path'], takes: { limit: count }, run: async (drive, { args, path }) => {
    const { events, ...rest } = await drive.versions(path('path'), args.limit === undefined ? {} : { limit: args.limit as number })
    return { ...rest, events: events.map(({ path: at, from, ...event }) => ({ ...event, ...pathFields(at), from: from && pathFields(from) })) }
  } },
  { name: 'restore', about: 'Bring back what was there at a time (milliseconds since 1970)', isPast: true, paths: ['path', 'to'], needs: ['atMs'], takes: { atMs: { type: 'number' }, force: flag }, run: (drive, { args, path, onProgress, signal }) =>
    drive.restore(path('path'), { atMs: args.atMs as number, force: args.force === true, signal, ...((args.to ?? args.toBase64) !== undefined && { to: path('to') }) }, onProgress) },
  { name: 'locality', about: 'How much of it is on this device', isReading: true, paths: ['path'], run: (drive, { path }) => drive.locality(path('path')) },
  { name: 'chunks', about: 'SHA-256 and chunks of a file, and the devices that have each', isReading: true, paths: ['path'],
    takes: { from: { ...count, description: 'a byte of the file: `next` of the page before' }, limit: { type: 'integer', minimum: 1, maximum: MAX_FILE_CHUNKS, default: 1000 }, fetch: { ...flag, description: 'get what the hash needs from other devices' } },
    run: (drive, { args: { from, limit, fetch }, path, onProgress }) => drive.chunksOf(path('path'), { from, limit, fetch } as FileChunksOptions, onProgress) },
  { name: 'pin', about: 'Fetch it, and keep it on this device', paths: ['path'], run: (drive, { path }) => drive.pin(path('path')) },
  { name: 'unpin', about: 'Take a pin back', paths: ['path'], run: (drive, { path }) => drive.unpin(path('path')) },
  { name: 'evict', about: 'Take content off this device that others have', paths: ['path'], run: (drive, { path, onProgress }) => drive.evict(path('path'), onProgress) },
  { name: 'peers', about: 'Who is connected', isReading: true, run: (drive) => drive.peers() },
  { name: 'addPeers', about: 'Addresses of devices, HOST:PORT', needs: ['addresses'], takes: { addresses: { type: 'array', items: text, maxItems: 100 } }, run: (drive, { args }) => drive.addPeers(args.addresses as string[]) },
  { name: 'forgetPeer', about: 'Forget an address', needs: ['address'], takes: { address: text }, run: async (drive, { args }) => ({ wasKnown: await drive.forgetPeer(args.address as string) }) },
  { name: 'devices', about: 'The devices of the drive', isReading: true, run: (drive) => drive.devices() },
  { name: 'addDevice', about: 'Enrol a device that holds a weaker key', needs: ['device', 'role', 'name'], takes: { device: text, role: { enum: ['read-only', 'storage'] }, name: text }, run: (drive, { args }) =>
    drive.addDevice(args.device as string, args.role as 'read-only' | 'storage', args.name as string) },
  { name: 'setDevice', about: 'What a device offers, where it stands, whether it leaves', needs: ['device'], takes: { device: text, name: text, capacity: { type: 'string', nullable: true }, zone: { type: 'string' }, isDrained: flag, isTrusted: { enum: [true] }, isAside: { enum: [true] }, isForced: flag }, run: (drive, { args: { device, ...change } }) =>
    drive.setDevice(device as string, change) },
  { name: 'config', about: 'The settings of the drive', isReading: true, run: (drive) => drive.config() },
  { name: 'setConfig', about: 'Change a setting; null: as if it had never been set', needs: ['name', 'value'], takes: { name: text, value: { type: 'string', nullable: true } }, run: (drive, { args }) => drive.setConfig(args.name as string, args.value as string | null) },
  { name: 'chain', about: 'The chain of a drive with --order chain: blocks, coins, branches', isReading: true, takes: { blocks: { ...count, maximum: 1000 } }, run: (drive, { args }) => chainOf(drive).chain!(args) },
  { name: 'record', about: 'Record files: list, create, count, read, append or delete; changes answer when they are confirmed', needs: ['call'],
    takes: { call: { enum: ['list', 'create', 'count', 'read', 'append', 'delete'] }, name: text, number: count, data: { type: 'string', description: 'base64' } },
    run: (drive, { args, signal }) => chainOf(drive).record!(recordRequest(args), signal) },
  { name: 'conflicts', about: 'What was changed on two devices at once', isReading: true, run: async (drive) => {
    const side = (s: ConflictSide | null): object | null => s && { ...s, ...pathFields(s.path) }
    return (await drive.conflicts()).map(({ aside, plain }) => ({ aside: side(aside), plain: side(plain) }))
  } },
  { name: 'resolveConflict', about: 'Choose between the two sides', paths: ['path'], needs: ['keep'], takes: { keep: { enum: ['mine', 'theirs', 'both'] } }, run: async (drive, { args, path }) => (await drive.resolveConflict(path('path'), args.keep as Keep)).map(pathFields) },
  { name: 'sync', about: 'Make sure that everything survives a power cut', paths: [], run: (drive, { signal }) => drive.sync({ signal }) },
  { name: 'waitPlaced', about: 'Wait until everything is on all devices that are to hold it', run: (drive, { onProgress }) => drive.waitPlaced(onProgress) },
  { name: 'fsck', about: 'Check the drive', takes: { data: flag, repair: flag }, run: (drive, { args, onProgress }) => drive.fsck({ data: args.data === true, repair: args.repair === true }, onProgress) },
  { name: 'scrub', about: 'Verify all that this device holds, and mend it', takes: { restart: flag }, run: (drive, { args, onProgress }) => drive.scrub({ restart: args.restart === true }, onProgress) },
  { name: 'setScrubRate', about: 'Bytes a second that are verified in the background', needs: ['bytesPerS'], takes: { bytesPerS: count }, run: (drive, { args }) => drive.setScrubRate(args.bytesPerS as number) },
  { name: 'mend', about: 'Bring back what is damaged or missing here', run: (drive, { onProgress }) => drive.mend(onProgress) },
  { name: 'gc', about: 'Give the space of deleted data back now', run: (drive, { onProgress }) => drive.gc(onProgress) },
  { name: 'setCache', about: 'Bytes that this device keeps at most; null: everything', needs: ['bytes'], takes: { bytes: { type: 'integer', minimum: 0, nullable: true } }, run: (drive, { args }) => drive.setCache(args.bytes as number | null) },
]

function chainOf(drive: DriveApi): DriveApi {
  if (!drive.chain) throw fail('KEY_KIND', 'this device cannot read the drive')
  return drive
}

export function addCalls(app: FastifyInstance, host: Host, onFault: OnFault): void {
  const own: Call = { name: 'status', about: 'The drive and this device', isReading: true, run: () => host.status() }
  for (const call of [own, ...CALLS]) {
    const { name, about, isReading, paths = [], takes = {}, needs } = call
    const properties = { ...Object.fromEntries(paths.flatMap((path) => [[path, text], [`${path}Base64`, { ...text, description: 'its bytes, where they are not UTF-8' }]])), ...takes }
    const schema = { type: 'object', additionalProperties: false, properties, ...(needs && { required: [...needs] }) }
    app.route({
      method: isReading ? 'GET' : 'POST', url: `/api/${name}`,
      schema: { summary: about, ...(isReading ? { querystring: schema } : { body: schema }) },
      // A call without arguments needs no body.
      preValidation: async (request) => { if (!isReading) request.body ??= {} },
      handler: (request, reply) => answer(host.drive, call, request, reply, onFault),
    })
  }
}

async function answer(drive: DriveApi, call: Call, request: FastifyRequest, reply: FastifyReply, onFault: OnFault): Promise<unknown> {
  const args = (call.isReading ? request.query : request.body) as Args
  if (!call.paths || call.isPast) checkWhole(request.scope)
  for (const name of call.paths ?? []) {
    if ((args[name] ?? args[`${name}Base64`]) === undefined) continue
    const isItself = call.itself?.includes(name) ?? false
    await checkScope(drive, request.scope, absolute(pathFrom(args, name)), { isItself })
  }
  const events = request.headers.accept?.includes('text/event-stream') ? new Events(reply) : undefined
  try {
    const value = await whileConnected(reply.raw, (signal) => call.run(scopedTo(drive, request.scope), {
      args, path: (name) => absolute(pathFrom(args, name)), signal,
      onProgress: (progress) => {
        if (signal.aborted) throw fail('EINTR', 'nobody waits any more')
        events?.progress(progress)
      },
    }))
    if (!call.isReading) await drive.told?.()
    if (!events) return value ?? {}
    events.end('done', value ?? {})
  } catch (error) {
    if (!events) throw error
    const failure = failureOf(error)
    if (!failure) onFault(`the call ${call.name}`, error)
    events.end('failed', failure?.body ?? FAULT)
  }
  return reply
}
