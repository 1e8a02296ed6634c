// `kemari tune` raises node-action-limit on a cluster whose load level does not change by itself.
import { readdir, readFile } from 'node:fs/promises';
import { cpus } from 'node:os';
import { expect, onTestFinished, test } from 'vitest';
import type { Finding } from '../../../src/doctor/finding.js';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand } from '../../lab/kemari/resource.js';
import type { Lab } from '../../lab/lab.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest } from '../protected-guest.js';

const WAIT = { timeout_ms: 90_000, interval_ms: 500 };
/** Pacemaker runs two actions per core by default. */
const ACTIONS = 2 * cpus().length + 1;
const STARTING = '/var/lib/starting';

/** Its start leaves a file, and never ends. */
const AGENT = `#!/bin/sh
case $1 in
start) touch ${STARTING}/$OCF_RESOURCE_INSTANCE; exec sleep 600 ;;
monitor) exit 7 ;;
meta-data) echo '<resource-agent name="endless"><version>1.1</version><parameters/><actions/></resource-agent>' ;;
esac
`;

/** On one core, three VMs exceed the default limit. */
async function kemari(lab: Lab, node: string, ...args: string[]): Promise<string> {
  const onOneCore = 'exec taskset -c "$(taskset -cp $$ | grep -o "[0-9]*$")" kemari "$@"';
  return (await lab.exec(node, ['sh', '-c', onOneCore, 'sh', ...args], { timeout_ms: 180_000 })).stdout;
}

async function throttleFinding(lab: Lab, node: string): Promise<string | undefined> {
  const findings = JSON.parse(await kemari(lab, node, 'doctor', '--json')) as Finding[];
  return findings.find(({ about }) => about === 'load throttle')?.says;
}

async function awaitUnthrottled(lab: Lab): Promise<void> {
  for (const node of lab.nodes) {
    const isUnthrottled = async (): Promise<boolean> => {
      const log = await readFile(lab.onDisk(node, '/var/log/pacemaker/pacemaker.log'), 'utf8');
      return log.match(/(?<=New throttle mode: )\w+/g)?.at(-1) === 'negligible';
    };
    await waitFor(`${node} to announce a negligible load`, isUnthrottled, WAIT);
  }
}

async function startEndlessActions(lab: Lab): Promise<void> {
  const install = `mkdir ${STARTING} && install -D -m 755 /dev/null $0 && cat >$0`;
  for (const node of lab.nodes)
    await lab.node(node).run(['sh', '-c', install, '/usr/lib/ocf/resource.d/lab/endless'], { input: AGENT });
  const ids = lab.nodes.flatMap((node) => Array.from({ length: ACTIONS }, (_, at) => `${node}-${at}`));
  const resources = ids.map(
    (id) => `<primitive id="${id}" class="ocf" provider="lab" type="endless">
      <operations><op id="${id}-start" name="start" interval="0" timeout="600s"/></operations></primitive>`,
  );
  const constraints = ids.map(
    (id) => `<rsc_location id="${id}-node" rsc="${id}" node="${id.slice(0, 2)}" score="INFINITY"/>`,
  );
  const input = `<configuration><resources>${resources.join('')}</resources>
    <constraints>${constraints.join('')}</constraints></configuration>`;
  await lab.node('n1').run(['cibadmin', '--modify', '--allow-create', '--xml-pipe'], { input });
}

test('doctor reports a pending action limit, and tune makes every node use it', async () => {
  const { lab } = await ProtectedGuest.hosts();
  onTestFinished(() => lab.down());
  const n1 = lab.node('n1');
  await n1.run(['crm_attribute', '--name', 'load-threshold', '--update', '0%']);
  for (const number of [1, 2, 3]) {
    await writeDomain(lab, `vm${number}`, domainXml({ number, memory_mib: 128 }));
    await n1.run([...createCommand(`vm${number}`), '--disabled']);
  }
  await awaitUnthrottled(lab);
  await n1.run(['crm_attribute', '--name', 'node-action-limit', '--update', '1000']);
  expect(await throttleFinding(lab, 'n1')).toContain('node-action-limit=1000 is pending');

  expect(await kemari(lab, 'n1', 'tune', '--apply')).toContain('Running: sleep 35');
  await awaitUnthrottled(lab);
  expect(await throttleFinding(lab, 'n2')).toBe('a busy node still runs 1000 actions at a time');
  await startEndlessActions(lab);
  for (const node of lab.nodes) {
    const areRunning = async () => (await readdir(lab.onDisk(node, STARTING))).length === ACTIONS;
    await waitFor(`${ACTIONS} parallel starts on ${node}`, areRunning, WAIT);
  }
});
