/** The rows of the call table for local folders. Gateways show only the shared drive, so tokens allow none of them. */
import type { LocalApi, LocalFolder } from '../api/local.js'
import { arg, options, type Call } from './call.js'
import { count, flag, signal, texts } from './fields.js'
import { entry, progress } from './params.js'
import type { Result } from './results.js'

type Listing = Awaited<ReturnType<LocalApi['localFolders']>>
type Packed = Omit<Listing, 'folders'> & { folders: (Omit<LocalFolder, 'path'> & { path: string })[] }

const listing: Result<Listing> = {
  pack: ({ folders, ...rest }) => ({
    value: { ...rest, folders: folders.map((folder) => ({ ...folder, path: folder.path.toString('latin1') })) },
  }),
  unpack: ({ value }) => {
    const { folders, ...rest } = value as Packed
    return { ...rest, folders: folders.map((folder) => ({ ...folder, path: Buffer.from(folder.path, 'latin1') })) }
  },
}
const patterns = arg('patterns', texts())
const id = arg('folder', count)
const convertOptions = options({ dryRun: flag, signal })

export const LOCAL_CALLS = {
  localFolders: { access: 'owner', params: [], result: listing },
  localFolderAt: { access: 'owner', params: [entry] },
  addLocalPatterns: { access: 'owner', params: [patterns] },
  removeLocalPatterns: { access: 'owner', params: [patterns] },
  makeLocal: { access: 'owner', changesTree: true, params: [entry, convertOptions, progress] },
  shareLocal: { access: 'owner', changesTree: true, params: [entry, convertOptions, progress] },
  moveLocal: { access: 'owner', changesTree: true, params: [id, entry] },
  deleteLocal: { access: 'owner', params: [id] },
} satisfies Record<string, Call>
