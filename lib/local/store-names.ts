/** The folder in a store that holds the local folders. */
export const LOCAL_STORE = 'local-folders'
/** Its name while it is being deleted because it was empty. */
export const REMOVED_LOCAL_STORE = 'local-folders.old'
