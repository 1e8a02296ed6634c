// Follows a node's cluster logs and reports failover milestones.
import { createInterface } from 'node:readline';
import type { Lab } from '../lab/lab.js';

const LOGS = ['/var/log/corosync/corosync.log', '/var/log/pacemaker/pacemaker.log'];

const MILESTONES: readonly (readonly [RegExp, string])[] = [
  [/A processor failed, forming/, 'Corosync: token lost'],
  [/A new membership/, 'Corosync: new membership'],
  [/Requesting fencing \(\w+\)/, 'Pacemaker: fencing requested'],
  [/was terminated/, 'Pacemaker: failed host fenced'],
  [/Initiating demote operation (?!.*notify)/, 'Pacemaker: demoting the primary'],
  [/Initiating promote operation (?!.*notify)/, 'Pacemaker: promoting the replica'],
  [/Result of promote operation .*: ok/, 'Pacemaker: promoted'],
];

/** Parses a Corosync or Pacemaker timestamp: local time with milliseconds and no year. */
export function stamp_ms(line: string): number {
  const match = /^(\w{3} +\d+) (\d\d:\d\d:\d\d\.\d+)/.exec(line);
  return match ? Date.parse(`${match[1] ?? ''} ${new Date().getFullYear()} ${match[2] ?? ''}`) : NaN;
}

/** Calls `report` on the first occurrence of each milestone. Returns a function that stops reporting. */
export async function watchCluster(
  lab: Lab,
  node: string,
  report: (text: string, time_ms: number) => void,
): Promise<() => void> {
  // Poll frequently, because tail gets no inotify events on overlayfs.
  const { child } = await lab.node(node).start(['tail', '-q', '-n0', '-s0.05', '-F', ...LOGS]);
  const seen = new Set<string>();
  let stopped = false;
  createInterface({ input: child.stdout }).on('line', (line) => {
    for (const [pattern, text] of MILESTONES) {
      if (stopped || seen.has(text) || !pattern.test(line)) continue;
      seen.add(text);
      report(text, stamp_ms(line));
    }
  });
  // tail exits when its node stops.
  return () => {
    stopped = true;
  };
}
