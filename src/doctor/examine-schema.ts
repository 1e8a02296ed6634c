import type { Finding } from './finding.js';
import type { ClusterSettings } from './settings.js';

/** The schemas before pacemaker-3.4, which introduced on-fail=demote. */
const OLD_SCHEMA = /^pacemaker-([0-2]\.\d+|3\.[0-3])$/;

/** An upgrade of Pacemaker keeps the CIB's schema. Pure. */
export function examineSchema({ schema = '', vms }: ClusterSettings): readonly Finding[] {
  if (vms.length === 0 || !OLD_SCHEMA.test(schema)) return [];
  return [
    {
      about: 'CIB schema',
      verdict: 'weak',
      says: `the schema ${schema} rejects on-fail=demote: the agent cannot add it, so a failed promotion discards the replica`,
      remedy: 'pcs cluster cib-upgrade',
    },
  ];
}
