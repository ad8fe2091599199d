import pg from 'pg'

export const NO_PRIVILEGE = '42501'
/** Rented servers also remove functions and views, or let them fail as not supported. */
const WITHHELD = new Set([NO_PRIVILEGE, '42883', '42P01', '0A000'])

/** Whether the server keeps a function or view of the statement from this user. */
export function isWithheld(error: unknown): error is pg.DatabaseError {
  return error instanceof pg.DatabaseError && WITHHELD.has(error.code ?? '')
}

/** Resolves with undefined if the server withholds what the query needs. The connection stays usable. */
export function unlessWithheld<T>(query: Promise<T>): Promise<T | undefined> {
  return query.catch((error: unknown) => {
    if (isWithheld(error)) return undefined
    throw error
  })
}
