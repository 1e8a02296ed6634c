import { once } from 'node:events';
import { rename, rm, writeFile } from 'node:fs/promises';
import type { AddressInfo } from 'node:net';
import { AgentError, messageOf, systemCodeOf } from '../common/error.js';
import type { Environment } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { clusterDenial } from '../pacemaker/cluster-access.js';
import { parseListenAddress, serveMetrics } from '../monitoring/metrics-server.js';
import { formatMetrics } from '../monitoring/metrics.js';
import { readOverview } from '../monitoring/overview.js';
import { readHistories } from '../monitoring/read-histories.js';

export interface MetricsOptions {
  readonly listen: string | undefined;
  readonly output: string | undefined;
}

/** `kemari metrics`: prints, writes or serves the Prometheus metrics. */
export async function metrics({ listen, output }: MetricsOptions, env: Environment): Promise<number> {
  const warned = new Set<string>();
  const warnOnce = (message: string) => {
    if (!warned.has(message)) writeAll(2, `warning: ${message}\n`);
    warned.add(message);
  };
  const collect = async () => {
    const overview = await readOverview(env);
    if (overview.is_denied) {
      warnOnce(`omitting all metrics, because ${clusterDenial().message}`);
      return '';
    }
    if (overview.vms.some(({ local }) => local.details.denied))
      warnOnce('omitting the metrics of the local engines: run kemari metrics as root to get them');
    return await formatMetrics(overview, await readHistories(overview, env));
  };
  if (listen !== undefined && output !== undefined)
    throw new AgentError(
      'unknown-command',
      '--listen and --output exclude each other: see kemari metrics --help',
    );
  if (listen !== undefined) {
    const server = await serveMetrics(parseListenAddress(listen), collect);
    const { address, family, port } = server.address() as AddressInfo;
    writeAll(2, `serving http://${family === 'IPv6' ? `[${address}]` : address}:${port}/metrics\n`);
    await Promise.race([once(process, 'SIGINT'), once(process, 'SIGTERM')]);
  } else if (output === undefined) writeAll(1, await collect());
  else await replaceFile(output, await collect());
  return 0;
}

/** The textfile collector reads only `*.prom`, so it never sees the unfinished file. */
async function replaceFile(path: string, text: string): Promise<void> {
  const unfinished = `${path}.${process.pid}.new`;
  try {
    await writeFile(unfinished, text, { flag: 'wx', mode: 0o644 });
    await rename(unfinished, path);
  } catch (error) {
    await rm(unfinished, { force: true }).catch(() => undefined);
    const why = systemCodeOf(error) ?? messageOf(error);
    throw new AgentError('unavailable', `failed to write ${path} (${why}): check the directory`, {
      cause: error,
    });
  }
}
