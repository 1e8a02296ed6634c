// Observes Pacemaker's load throttle. While it holds, no promotion runs beside a fence action.
import { readFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Lab } from './lab.js';

/** The controller reads the load every 30 s, and applies a new `load-threshold` only then. */
const CHECK_INTERVAL_MS = 31_000;

/** Waits until a change of `load-threshold` is in effect. Returns at once if no node is throttled. */
export async function loadThresholdApplied(lab: Lab): Promise<void> {
  const deadline_ms = Date.now() + CHECK_INTERVAL_MS;
  for (const node of lab.nodes)
    while (Date.now() < deadline_ms && (await isThrottled(lab, node))) await sleep(250);
}

async function isThrottled(lab: Lab, node: string): Promise<boolean> {
  const log = await readFile(lab.onDisk(node, '/var/log/pacemaker/pacemaker.log'), 'utf8');
  // A new controller has no throttle mode until its first check.
  const last = log.match(/New throttle mode: \w+|Starting Pacemaker/g)?.at(-1) ?? '';
  return /(?:high|extreme)$/.test(last);
}
