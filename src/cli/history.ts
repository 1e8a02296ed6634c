// `kemari history`.
import { resourceOfArgument } from '../actions/context.js';
import { wallClock } from '../common/clock.js';
import { AgentError, messageOf, quote } from '../common/error.js';
import { pathsOf, type Environment } from '../common/paths.js';
import { printable } from '../common/printable.js';
import { formatTimestamp } from '../common/timestamp.js';
import { writeAll } from '../common/write-all.js';
import { detailsOf, kindOf } from '../history/describe.js';
import { eventJson } from '../history/event-json.js';
import type { HistoryEvent } from '../history/events.js';
import { readHistory, storedResources } from '../history/record.js';
import { timelineOf } from '../history/timeline.js';
import { clusterDenial, isClusterDenied } from '../pacemaker/cluster-access.js';
import { clusterStatus } from '../pacemaker/tools.js';
import { parseSince } from './since-option.js';

export interface HistoryOptions {
  readonly resource: string | undefined;
  readonly since: string | undefined;
  readonly json: boolean;
}

interface Entry {
  readonly resource: string;
  readonly event: HistoryEvent;
}

export async function history(options: HistoryOptions, env: Environment): Promise<number> {
  const since_ms = options.since === undefined ? -Infinity : parseSince(options.since, wallClock());
  const named = options.resource === undefined ? undefined : resourceOfArgument(options.resource, env);
  const known = await knownResources(env);
  if (named !== undefined && !known.includes(named))
    throw new AgentError('refused', `the cluster has no VM ${quote(named)}: see pcs resource`);
  const read = async (resource: string): Promise<Entry[]> =>
    timelineOf(await readHistory(pathsOf(resource, env))).map((event) => ({ resource, event }));
  const entries = (await Promise.all((named === undefined ? known : [named]).map(read)))
    .flat()
    .filter(
      ({ event }) => (event.kind === 'unprotected' ? (event.end_ms ?? Infinity) : event.time_ms) >= since_ms,
    )
    .sort((one, other) => one.event.time_ms - other.event.time_ms);
  const json = entries.map(({ resource, event }) => ({ resource, ...eventJson(event) }));
  writeAll(1, `${options.json ? JSON.stringify(json) : format(entries)}\n`);
  return 0;
}

/** The VMs of the cluster, or those of this node if the cluster does not answer. */
async function knownResources(env: Environment): Promise<string[]> {
  try {
    return (await clusterStatus()).vms.map(({ id }) => id).sort();
  } catch (error) {
    if (await isClusterDenied(error)) throw clusterDenial();
    const [why = ''] = messageOf(error).split('\n');
    writeAll(
      2,
      `warning: showing only the record of this node, because the cluster does not answer: ${printable(why)}\n`,
    );
    return await storedResources(env);
  }
}

function format(entries: readonly Entry[]): string {
  if (entries.length === 0) return 'no events';
  const width = Math.max(...entries.map(({ resource }) => resource.length));
  const lineOf = ({ resource, event }: Entry): string =>
    [formatTimestamp(event.time_ms), resource.padEnd(width), kindOf(event).padEnd(11), detailsOf(event)].join(
      '  ',
    );
  return entries.map(lineOf).map(printable).join('\n');
}
