/** Names a machine's folder of releases, and keeps a push from packing that folder. */
export const FOLDER_MARK = '.aries-releases'
