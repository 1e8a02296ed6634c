// Decides whether a start is deferred, and until when. See `deferred-start.ts`.
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../common/clock.js';
import { limits } from '../common/limits.js';
import { attributeName } from '../common/node-attributes.js';
import type { Environment, ResourcePaths } from '../common/paths.js';
import type { Element } from '../common/xml.js';
import { isRunByPacemaker, metaAttribute } from '../pacemaker/environment.js';
import { nodeAwaitingPromotion } from '../pacemaker/workarounds/pending-failover.js';
import { queryAttributes } from '../pacemaker/tools.js';
import { spawnBackground } from './background-process.js';

/** Defers the start if a failover waits for it. @returns false if the caller must start the instance */
export async function deferStart(paths: ResourcePaths, env: Environment, cib: Element): Promise<boolean> {
  const me = metaAttribute(env, 'on_node') ?? '';
  if (!isRunByPacemaker(env) || nodeAwaitingPromotion(cib, paths.resource, me) === undefined) return false;
  // With a witness, an aborted transition would make the promotions of other VMs wait for the fencing.
  const delay_ms = env['OCF_RESKEY_witness'] ? limits.cib_hold_promotion_ms : limits.deferred_start_poll_ms;
  return await spawnBackground('finish-start', paths.deferred_start, env, delay_ms).then(
    () => true,
    () => false,
  );
}

/** Waits a limited time for the promotion. A starting instance changes node attributes, which would abort the transition. */
export async function awaitPromotion({ resource }: ResourcePaths): Promise<void> {
  const { parseNodeState } = await import('../state/attribute.js');
  const deadline = monotonic() + limits.deferred_start_ms;
  while (monotonic() < deadline) {
    const states = await queryAttributes(attributeName('node_state', resource));
    if (![...states.values()].some((text) => parseNodeState(text)?.role === 'replica')) return;
    await sleep(limits.deferred_start_poll_ms);
  }
}
