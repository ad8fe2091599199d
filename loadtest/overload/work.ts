/** Each kind of route serves one request at a time, and needs this long for it. */
export const WORK_MS = 25
export const TARGET_MS = 1_000
