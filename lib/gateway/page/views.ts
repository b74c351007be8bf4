/** The views that the first screen does not need. They load together, because many small files load slowly. */
export { Backups } from './backups.js'
export { Conflicts } from './conflicts.js'
export { Details } from './details.js'
export { Devices } from './devices/devices.js'
export { Links } from './links.js'
export { StatusView } from './status.js'
export { Trash } from './trash.js'
export { UploadLink } from './upload-link.js'
