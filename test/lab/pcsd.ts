// Runs pcsd on the test nodes, so that pcs can change corosync.conf in the whole cluster.
import { randomUUID } from 'node:crypto';
import type { Lab } from './lab.js';
import { waitFor } from './wait-for.js';

const PORT = 2224;
const TOKEN = randomUUID();

/**
 * Starts pcsd on all nodes, authenticated as after `pcs host auth`, and waits until it answers. pcsd does not survive
 * a reboot: call this again afterwards.
 */
export async function startPcsd(lab: Lab): Promise<void> {
  const hosts = lab.nodes.map(
    (name) => [name, { dest_list: [{ addr: name, port: PORT }], token: TOKEN }] as const,
  );
  const files = {
    'known-hosts': { format_version: 1, data_version: 1, known_hosts: Object.fromEntries(hosts) },
    'pcs_users.conf': [{ username: 'hacluster', token: TOKEN, creation_date: new Date().toISOString() }],
  };
  await Promise.all(
    lab.nodes.map(async (name) => {
      const node = lab.node(name);
      for (const [file, content] of Object.entries(files))
        await node.run(['tee', `/var/lib/pcsd/${file}`], { input: JSON.stringify(content) });
      await node.run(['/run/project/test/lab/node/start-pcsd.sh']);
    }),
  );
  const status = () => lab.node(lab.nodes[0] ?? '').run(['pcs', 'status', 'pcsd']);
  await waitFor('pcsd on all nodes', status, { timeout_ms: 120_000, interval_ms: 1000 });
}
