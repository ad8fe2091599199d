/** Takes the rights to the tables of Aries away from roles that strangers can act as. */
import pg from 'pg'

/** The roles of the data APIs of Supabase, Neon and PostgREST. Administrators are often members of them. */
const KNOWN_ROLES = ['anon', 'anonymous', 'authenticated', 'web_anon']

const GRANTS = `SELECT DISTINCT c.oid::regclass::text AS relation, a.grantee
  FROM unnest(ARRAY['aries_meta', 'aries_nodes', 'aries_workers', 'aries_workers_id_seq', 'aries_sections', 'aries_jobs']) name
    JOIN pg_class c ON c.oid = to_regclass(name), aclexplode(c.relacl) a
  WHERE a.grantee <> c.relowner`
/** The grantee 0 is `PUBLIC`. */
const OF_KNOWN_ROLES = `SELECT relation, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS role
  FROM (${GRANTS}) g WHERE grantee = 0 OR pg_get_userbyid(grantee) = ANY ('{${KNOWN_ROLES.join()}}')`
/**
 * Under other names, such a role gets each new table by itself, and is reached only with `SET ROLE`. The role of a backup
 * or of a second user can log in, or is a group whose members inherit its rights, or was granted these tables by name.
 */
const OF_OTHER_ROLES = `SELECT relation, grantee::regrole::text AS role FROM (${GRANTS}) g
  WHERE grantee IN (SELECT d.grantee FROM pg_default_acl, aclexplode(defaclacl) d WHERE d.grantee <> 0)
    AND NOT EXISTS (SELECT FROM pg_roles r WHERE r.rolcanlogin AND NOT r.rolsuper
      AND pg_has_role(r.oid, nullif(g.grantee, 0), 'USAGE'))`

interface Grant {
  readonly relation: string
  readonly role: string
}

export interface Revoked {
  /** The roles that have lost their rights. */
  readonly roles: readonly string[]
  /** The statement for those that keep theirs, because only the owner of a table can take them away. */
  readonly rest: string | undefined
}

/** Call it in the transaction that creates the tables, so that they are never open. */
export async function revokeFromPublicRoles(client: pg.ClientBase): Promise<Revoked> {
  const before = await publicGrants(client)
  if (before.length === 0) return { roles: [], rest: undefined }
  await attempt(client, revocationOf(before))
  const after = await publicGrants(client)
  return {
    roles: namesIn(before, 'role').filter((role) => !namesIn(after, 'role').includes(role)),
    rest: after.length > 0 ? revocationOf(after) : undefined,
  }
}

async function publicGrants(client: pg.ClientBase): Promise<Grant[]> {
  return [...(await attempt(client, OF_KNOWN_ROLES)), ...(await attempt(client, OF_OTHER_ROLES))]
}

function revocationOf(grants: readonly Grant[]): string {
  const [relations, roles] = [namesIn(grants, 'relation'), namesIn(grants, 'role')]
  return `REVOKE ALL ON ${relations.join(', ')} FROM ${roles.join(', ')} CASCADE`
}

/** The server has quoted them. */
function namesIn(grants: readonly Grant[], field: keyof Grant): string[] {
  return [...new Set(grants.map((grant) => grant[field]))].sort()
}

/** The store must also open for a user who may not read a catalog, and while the server is read-only. */
async function attempt(client: pg.ClientBase, statement: string): Promise<Grant[]> {
  await client.query('SAVEPOINT attempt')
  try {
    return (await client.query<Grant>(statement)).rows
  } catch (error) {
    if (!(error instanceof pg.DatabaseError)) throw error
    await client.query('ROLLBACK TO attempt')
    return []
  }
}
