// Runs Prometheus with the shipped alert rules on a node of the test cluster. It ends with the node.
import type { Lab } from '../../lab/lab.js';
import { nodeAddress, nodeNumber } from '../../lab/networks.js';

export const MONITORING = '/run/project/packaging/monitoring';
export const METRICS_PORT = 9790;
const API = '127.0.0.1:9090';

/** Starts a command that keeps running on the node. */
export async function startDaemon(lab: Lab, node: string, command: readonly string[]): Promise<void> {
  const script = 'setsid --fork "$@" </dev/null >>/var/log/test-daemons.log 2>&1';
  await lab.node(node).run(['sh', '-c', script, 'sh', ...command]);
}

interface Series {
  readonly metric: Readonly<Record<string, string>>;
  readonly value: readonly [time: number, value: string];
}

/** The first node serves its metrics on loopback, and the others on the management network. */
export async function startPrometheus(lab: Lab): Promise<(query: string) => Promise<Series[]>> {
  const [host = ''] = lab.nodes;
  const targets: string[] = [];
  for (const node of lab.nodes) {
    const target = `${node === host ? '127.0.0.1' : nodeAddress('mgmt', nodeNumber(node))}:${METRICS_PORT}`;
    await startDaemon(lab, node, [
      'kemari',
      'metrics',
      '--listen',
      node === host ? `${METRICS_PORT}` : target,
    ]);
    targets.push(target);
  }
  const config = {
    global: { scrape_interval: '5s', scrape_timeout: '5s', evaluation_interval: '5s' },
    rule_files: [`${MONITORING}/alerts.yml`],
    scrape_configs: [{ job_name: 'kemari', static_configs: [{ targets }] }],
  };
  await lab.node(host).run(['tee', '/tmp/prometheus.yml'], { input: JSON.stringify(config) });
  await startDaemon(lab, host, [
    ...['prometheus', '--config.file=/tmp/prometheus.yml'],
    ...['--storage.tsdb.path=/tmp/prometheus', `--web.listen-address=${API}`],
  ]);
  return async (query) => {
    const command = ['promtool', 'query', 'instant', '--format=json', `http://${API}`, query];
    return JSON.parse(await lab.node(host).run(command)) as Series[];
  };
}
