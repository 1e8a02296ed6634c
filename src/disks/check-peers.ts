import { setTimeout as sleep } from 'node:timers/promises';
import { attributeName } from '../common/node-attributes.js';
import { CHECK_REQUESTED, type DiskCheck } from '../actions/offline/check-disks.js';
import { monotonic } from '../common/clock.js';
import { limits } from '../common/limits.js';
import { deletePrivateAttribute, queryAttribute, setPrivateAttribute, tool } from '../pacemaker/tools.js';

/** Covers a probe that has to wait for the running transition. */
const ANSWER_MS = 60_000;

/**
 * Makes a stopped node check its replicated disks. Its published state is as old as its last probe or stop, and the
 * operator may have replaced a disk since.
 * @returns undefined if the node does not answer
 */
export async function checkPeerDisks(resource: string, peer: string): Promise<DiskCheck | undefined> {
  const attribute = attributeName('disk_check', resource);
  await setPrivateAttribute(attribute, peer, CHECK_REQUESTED);
  try {
    const refresh = ['--refresh', '--resource', resource, '--node', peer];
    await tool('crm_resource', refresh, limits.record_bytes, ANSWER_MS);
    for (const deadline = monotonic() + ANSWER_MS; monotonic() < deadline;) {
      const answer = await queryAttribute(attribute, peer);
      if (answer === 'present' || answer === 'missing') return answer;
      await sleep(limits.shutdown_poll_ms);
    }
    return undefined;
  } finally {
    await deletePrivateAttribute(attribute, peer).catch(() => undefined);
  }
}
