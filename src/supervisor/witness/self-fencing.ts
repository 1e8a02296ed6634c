// With diskless SBD, a node without quorum resets itself. The holder of a grant must not be that node.
// native/tests/cluster_model/topology checks both rules in this file.
import { fileVersion, KeptResult } from '../../common/kept-result.js';
import type { Cmap } from '../../pacemaker/corosync-timers.js';
import { quorumVotes } from '../../pacemaker/quorum-votes.js';
import { readRunningSbd, type RunningSbd } from '../../pacemaker/sbd/node.js';
import { brokenRules, sbdTimersOf } from '../../pacemaker/sbd/rules.js';

/** sbd.service writes it at each start. */
const PID_FILE = '/run/sbd.pid';

const running = new KeptResult<RunningSbd | undefined>();

/** Undefined unless sbd runs on this node without a disk. Searches the processes only after sbd has started. */
export async function readDisklessSbd(): Promise<RunningSbd | undefined> {
  const version = await fileVersion(PID_FILE);
  const sbd = version === undefined ? undefined : await running.get(version, readRunningSbd);
  return sbd?.has_disks ? undefined : sbd;
}

/** Why the watchdog could expire before the cluster has decided, and what to do. Pure. */
export function timerProblem(cmap: Cmap, sbd: RunningSbd): string | undefined {
  // Pacemaker's timeouts decide only when a fencing ends, and the holder of a grant does not wait for that.
  const timers = sbdTimersOf(cmap, { prefix: 'stonith', wait_ms: 0, limit_ms: 0 }, sbd);
  const rule = brokenRules(timers).find(({ resets_survivor }) => resets_survivor);
  return rule && `${rule.reason}: follow the steps that kemari doctor prints`;
}

/** A witness also answers if corosync-qnetd on its host has died. This node would then reset after the grant. Never throws. */
export async function hasDeviceVote(id: number | undefined): Promise<boolean> {
  return (await quorumVotes())?.members.some((one) => one.id === id && one.has_device_vote === true) ?? false;
}
