// The last events of each VM, for `kemari status` and the metrics.
import { wallClock } from '../common/clock.js';
import { pathsOf, type Environment } from '../common/paths.js';
import { readHistory } from '../history/record.js';
import { summarizeHistory, type HistorySummary } from '../history/timeline.js';
import type { Overview } from './overview.js';

export type Histories = ReadonlyMap<string, HistorySummary>;

/** Never throws. */
export async function readHistories({ vms }: Overview, env: Environment): Promise<Histories> {
  const read = async (resource: string): Promise<[string, HistorySummary]> => [
    resource,
    summarizeHistory(await readHistory(pathsOf(resource, env)), wallClock()),
  ];
  return new Map(await Promise.all(vms.map(({ resource }) => read(resource))));
}
