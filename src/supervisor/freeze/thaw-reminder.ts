// Records a file system freeze in the cluster.
//
// Frozen file systems are part of the guest's state, so they survive a failover. An attribute on all nodes therefore tells a new
// primary to thaw them.
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { attributeName } from '../../common/node-attributes.js';
import { AgentError } from '../../common/error.js';
import type { SupervisorParts } from '../cluster/parts.js';

/** Tells the next primary, or a restarted supervisor, that the guest's file systems may be frozen. */
export interface ThawReminder {
  /** Returns once every node would see the reminder. */
  set(): Promise<void>;
  /** @returns undefined if the cluster does not answer */
  isSet(): Promise<boolean | undefined>;
  clear(): Promise<void>;
}

const CONFIRM_ATTEMPTS = 20;
const CONFIRM_INTERVAL_MS = 100;

/** Uses one private attribute for each node, because Pacemaker deletes the attributes of a failed node. */
export function thawAttributes({ launch, cluster, attributes }: SupervisorParts): ThawReminder {
  const { resource, node } = launch;
  const name = attributeName('thaw', resource);
  // The local node comes last. The attribute manager delivers updates in order, so its value confirms the others.
  const nodes = () => [...launch.peers, node];
  return {
    async set() {
      const value = randomUUID();
      for (const one of nodes()) await attributes.send('thaw', value, one);
      for (let attempt = 0; attempt < CONFIRM_ATTEMPTS; attempt += 1) {
        if ((await cluster.attribute('thaw')).get(node) === value) return;
        await sleep(CONFIRM_INTERVAL_MS);
      }
      throw new AgentError('unavailable', `the cluster did not confirm the attribute ${name}`);
    },
    async isSet() {
      if ((await cluster.attribute('thaw')).has(node)) return true;
      // A failed query looks like a missing attribute. A running instance always has a node state.
      return (await cluster.attribute('node_state')).has(node) ? false : undefined;
    },
    async clear() {
      for (const one of nodes()) await attributes.send('thaw', null, one);
    },
  };
}
