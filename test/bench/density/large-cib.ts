// Measures how the CPU time of a supervisor, and its load on pacemaker-based, grow with the CIB.
//
// One real VM runs on two nodes. Copies of its resource fill the configuration, and copies of its operation records fill
// the status section. No node may run or probe the copies, so they add nothing but their XML.
import { setTimeout as sleep } from 'node:timers/promises';
import type { Lab } from '../../lab/lab.js';
import { waitFor } from '../../lab/wait-for.js';
import type { Results } from '../report/results.js';
import { FLEET_TIMEOUT_MS, type Fleet } from './fleet.js';
import { listProcesses } from './processes.js';
import { countQueries } from './queries.js';

export interface CibSize {
  readonly vms: number;
  readonly nodes: number;
}

/** A supervisor reads the configuration at once after a change, and then after pauses of 5, 10, 20, 40 and 80 s. */
const READS = 5;
/** The time for the last read and its garbage collection. On a busy machine, a read can still fall into the quiet period. */
const LAST_READ_MS = 18_000;
const QUIET_MS = 60_000;
const READ = 'cibadmin --query --scope configuration';
const PROCESSES = { supervisor: 'kemari', 'pacemaker-based': 'pacemaker-based' } as const;
const BAN = `<rsc_location id="ban-copies" rsc-pattern="^copy" resource-discovery="never">
  <rule id="ban-copies-rule" score="-INFINITY"><expression id="ban-copies-nodes" attribute="#uname" operation="defined"/></rule>
</rsc_location>`;

const cibadmin = (lab: Lab, args: readonly string[], input = ''): Promise<string> =>
  lab.node('n1').run(['cibadmin', ...args], { input, timeout_ms: FLEET_TIMEOUT_MS });

/** Gives the CIB the size that it has in a larger cluster. */
export async function padCib(fleet: Fleet, { vms, nodes }: CibSize): Promise<void> {
  const { lab } = fleet;
  await fleet.settled();
  const query = (xpath: string) => cibadmin(lab, ['--query', '--xpath', xpath]);
  const create = (scope: string, xml: string) =>
    cibadmin(lab, ['--create', '--scope', scope, '--xml-pipe'], xml);
  const history = "//node_state[@uname='n1']//lrm_resource[@id='vm1']";
  const clone = await query("//clone[@id='vm1-clone']");
  const running = await query(history);
  const probed = `<lrm_resource id="vm1">${await query(`${history}/lrm_rsc_op[@id='vm1_last_0']`)}</lrm_resource>`;
  const copies = (xml: string): string =>
    Array.from({ length: vms - 1 }, (_, number) => xml.replaceAll('vm1', `copy${number}`)).join('');
  await create('constraints', BAN);
  await create('resources', `<resources>${copies(clone)}</resources>`);
  // Two nodes run each VM, and every other node keeps the record of a probe. Pacemaker ignores the enclosing element.
  const records = Array.from(
    { length: nodes },
    (_, node) => `<copy id="node${node}">${copies(node < 2 ? running : probed)}</copy>`,
  );
  await create('status', `<copies id="copies">${records.join('')}</copies>`);
  await fleet.settled();
  await fleet.protected('n1');
}

/** The CPU time of the processes with one name, and of the children that they have reaped. */
function cpuSecondsOf(lab: Lab, name: string): number {
  const processes = listProcesses(lab).filter((one) => one.name === name);
  if (processes.length === 0) throw new Error(`no node runs ${name}`);
  return processes.reduce((sum, { own_s, reaped_s }) => sum + own_s + reaped_s, 0);
}

/** The CPU time and the reads of the configuration so far, per node. */
async function sample(lab: Lab) {
  const perNode = (total: number): number => total / lab.nodes.length;
  const cpu_s = Object.values(PROCESSES).map((name) => cpuSecondsOf(lab, name));
  return {
    cpu_s: cpu_s.map(perNode),
    reads: perNode(await countQueries(lab, READ)),
    minutes: performance.now() / 60_000,
  };
}

/** Observes the reads that follow a change, and then a quiet period. */
export async function measureCibCost(
  { lab }: Fleet,
  { vms, nodes }: CibSize,
  results: Results,
): Promise<void> {
  const label = `CIB of ${vms} VMs on ${nodes} nodes`;
  const start = await sample(lab);
  // A new timestamp makes the supervisors read, without the work that a real change causes in Pacemaker.
  await Promise.all(lab.nodes.map((node) => lab.node(node).run(['touch', '/var/lib/pacemaker/cib/cib.xml'])));
  const hasRead = async () => (await countQueries(lab, READ)) / lab.nodes.length >= start.reads + READS;
  await waitFor('the supervisors to read the configuration', hasRead, {
    timeout_ms: FLEET_TIMEOUT_MS,
    interval_ms: 500,
  });
  await sleep(LAST_READ_MS);
  const middle = await sample(lab);
  await sleep(QUIET_MS);
  const end = await sample(lab);

  results.record(`${label}: size`, 'kB', [(await cibadmin(lab, ['--query'])).length / 1000]);
  const configuration = await cibadmin(lab, ['--query', '--scope', 'configuration']);
  results.record(`${label}: size of the configuration`, 'kB', [configuration.length / 1000]);
  for (const [period, from, to] of [
    ['after a change', start, middle],
    ['quiet', middle, end],
  ] as const) {
    const minutes = to.minutes - from.minutes;
    results.record(`${label}, ${period}: duration`, 'min', [minutes]);
    results.record(`${label}, ${period}: reads of the configuration`, '', [to.reads - from.reads]);
    for (const [at, name] of Object.keys(PROCESSES).entries())
      results.record(`${label}, ${period}: CPU of ${name}`, 's/min', [
        ((to.cpu_s[at] ?? NaN) - (from.cpu_s[at] ?? NaN)) / minutes,
      ]);
  }
}
