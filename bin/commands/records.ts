import { readFile } from 'node:fs/promises'
import type { Command } from 'commander'
import type { DriveApi, RecordAnswer, RecordRequest } from '../../lib/api.js'
import { RECORD_BYTES } from '../../lib/limits.js'
import { run, usage, type GlobalOptions } from '../context.js'
import { visible, write, writeJson, writeLine } from '../output.js'

interface Options extends GlobalOptions {
  json?: boolean
}

export function define(command: Command): void {
  command
    .description(
      `Manages the record files of a drive that was created with \`--order chain\`. Record files are
append-only and have no folders. Each holds up to 65,535 records of 512 bytes. If several devices
create the same name, only one succeeds. create, append and delete return once enough blocks have
confirmed the change.`,
    )
    .option('--json', 'print one JSON object')
    .addHelpText(
      'after',
      `
Actions:
  list                 list the record files
  create NAME          create a record file
  count NAME           print the number of records
  read NAME [NUMBER]   print all records, one per line; or wait for record NUMBER (the first is 0)
                       and print it
  append NAME TEXT     add a record and print its number; use - to read it from standard input
  delete NAME          delete a record file

Examples:
  dfs records create visits
  dfs records append visits 'ada 2026-05-01'
  dfs records read visits | grep ada`,
    )
    .action((action: string, name: string | undefined, value: string | undefined, options: Options) =>
      run(command, async (context) => {
        const request = await requestOf(action, name, value)
        const drive = await context.drive()
        if (!drive.record) throw usage('a storage device cannot access records; use a device that can read the drive')
        if (request.call === 'read' && value === undefined) return all(drive, request.name, options)
        const answer = await drive.record(request)
        return options.json ? writeJson(answer) : show(answer)
      }),
    )
}

async function requestOf(action: string, name: string | undefined, value: string | undefined): Promise<RecordRequest> {
  if (action === 'list') return { call: 'list' }
  if (!['create', 'count', 'read', 'append', 'delete'].includes(action)) {
    throw usage(`unknown action '${action}'; use list, create, count, read, append or delete`)
  }
  if (name === undefined) throw usage(`dfs records ${action} requires the name of a file`)
  if (action === 'read') {
    if (value !== undefined && !/^\d{1,5}$/.test(value))
      throw usage(`invalid record number '${value}'; the first record is 0`)
    return { call: 'read', name, number: Number(value ?? 0) }
  }
  if (action !== 'append') return { call: action as 'create' | 'count' | 'delete', name }
  if (value === undefined) throw usage('dfs records append requires the text of the record, or - for standard input')
  const data = value === '-' ? await readFile('/dev/stdin') : Buffer.from(value)
  if (data.length > RECORD_BYTES) throw usage(`the record has ${data.length} bytes, but the limit is ${RECORD_BYTES}`)
  return { call: 'append', name, data: data.toString('base64') }
}

async function all(drive: DriveApi, name: string, { json }: Options): Promise<void> {
  const records: string[] = []
  const { number: count } = await drive.record!({ call: 'count', name })
  for (let number = 0; number < count!; number++) {
    const answer = await drive.record!({ call: 'read', name, number })
    if (json) records.push(answer.data!)
    else await show(answer)
  }
  if (json) await writeJson({ records })
}

async function show({ names, number, data }: RecordAnswer): Promise<void> {
  if (names) for (const name of names) await writeLine(visible(name))
  if (number !== undefined) await writeLine(`${number}`)
  if (data === undefined) return
  const record = Buffer.from(data, 'base64')
  const end = record.findLastIndex((byte) => byte !== 0) + 1
  await write(Buffer.concat([record.subarray(0, end), Buffer.from('\n')]))
}
