/**
 * Constants of the configuration that serving processes need. They are separate from the schema
 * because loading the schema and zod would add a third to the modules of a front shard.
 */

/** The file name that means standard output. */
export const STDOUT = 'stdout'
