// Status names the setting that excludes each node, and the scheduler uses the node after the remedy.
import { execa } from 'execa';
import { expect } from 'vitest';
import { explainAbsence } from '../../../src/monitoring/explain-absence.js';
import { evidenceOf, protectionOf, type Protection } from '../../../src/monitoring/overview.js';
import { clusterStatus } from '../../../src/pacemaker/tools.js';
import {
  AFTER_STORAGE,
  STORAGE,
  preferenceXml,
  testWithPacemaker as test,
  type CibFile,
} from '../../fixtures/cib-file.js';
import {
  countRuns,
  limitMemory,
  multiplyVms,
  pingRuleXml,
  placed,
  protectedCib,
  ruleXml,
  setAttribute,
  setProperty,
} from './what-if-steps.js';

type Change = (file: CibFile) => Promise<unknown>;

/** What status reports once Pacemaker has acted. Each instance has the status that fits the roles. */
async function statusOf(resources: readonly string[], advice?: 'boot'): Promise<Protection[]> {
  const cluster = await clusterStatus();
  const vms = resources.map((resource) => {
    const instances = cluster.instances.filter((one) => one.resource === resource);
    const hasPrimary = instances.some(({ role }) => role === 'Promoted');
    const [primary, secondary] =
      hasPrimary && instances.length > 1 ? ['protected', 'in sync'] : ['solo', 'empty'];
    const reports = instances.map(({ node, role }) => ({
      node,
      status: role === 'Promoted' ? primary : secondary,
      condition: undefined,
    }));
    const protection = protectionOf(evidenceOf(resource, cluster, undefined, reports));
    return { resource, protection, ...(advice && { advice }) };
  });
  return (await explainAbsence({ cluster, vms })).vms.map(({ protection }) => protection);
}

async function status(advice?: 'boot'): Promise<{ reason: string; next_step: string }> {
  const [vm] = await statusOf(['vm1'], advice);
  return { reason: vm?.reason ?? '', next_step: vm?.next_step ?? '' };
}

/** Runs every pcs command of a remedy. A cleanup needs a cluster, so the cluster test follows that one. */
async function follow(file: CibFile, remedy: string): Promise<void> {
  for (const [command] of remedy.matchAll(/pcs [^;]*/g)) {
    const [, name, value = ''] = /^pcs property set (\S+)=(\S+)$/.exec(command) ?? [];
    await (name === undefined ? file.follow(command) : setProperty(name, value));
  }
}

const all =
  (...changes: readonly Change[]): Change =>
  async (file) => {
    for (const change of changes) await change(file);
  };
const constraints =
  (xml: string): Change =>
  (file) =>
    file.add('constraints', xml);
const pcs =
  (command: string): Change =>
  (file) =>
    file.follow(`pcs ${command}`);
const pingOnlyOnN1: Change = all(
  () => setAttribute('pingd', '1', ['n1']),
  () => setAttribute('pingd', '0', ['n2']),
);
const banXml = (node: string): string => preferenceXml(node, '-INFINITY');
const WITH_STORAGE = '<rsc_colocation id="with-fs" score="INFINITY" rsc="vm1-clone" with-rsc="fs-clone"/>';

const CASES: readonly [string, Change, RegExp][] = [
  [
    'a ping rule on one node',
    all(pingOnlyOnN1, constraints(pingRuleXml())),
    /^the constraint ping bans vm1 from n2, where pingd is 0$/,
  ],
  [
    'a ping rule on all nodes',
    all(() => setAttribute('pingd', '0', ['n1']), constraints(pingRuleXml())),
    /^the constraint ping bans vm1 from n1, where pingd is 0; .* n2, where pingd is not set$/,
  ],
  [
    'a ping rule that forbids the failover',
    all(pingOnlyOnN1, constraints(pingRuleXml('vm1-clone', 'Promoted'))),
    /^the constraint ping bans vm1 from n2, where pingd is 0$/,
  ],
  [
    'a rule that forbids every promotion',
    constraints(pingRuleXml('vm1-clone', 'Promoted')),
    /ping bans vm1 from n1, where pingd is not set; .* from n2, /,
  ],
  [
    'two bans of one node, beside the ban of another node',
    constraints(
      banXml('n2') +
        ruleXml('again', 'vm1-clone', 'score="-INFINITY"', '#uname eq n2') +
        ruleXml('other', 'vm1-clone', 'score="-INFINITY"', '#uname eq n3'),
    ),
    /^the constraint prefer-n2 bans vm1 from n2; the constraint again bans vm1 from n2$/,
  ],
  [
    'the capacity of one node',
    (file) => limitMemory(file, 400, 200),
    /^n2 lacks the capacity for vm1: its resources would need hv_memory=256$/,
  ],
  [
    'a standby and a lack of capacity',
    all((file) => limitMemory(file, 400, 200), pcs('node standby n1')),
    /^n1 is in standby; n2 lacks the capacity/,
  ],
  ['a standby of all nodes', pcs('node standby --all'), /^n1 is in standby; n2 is in standby$/],
  [
    'node health',
    all(
      () => setProperty('node-health-strategy', 'migrate-on-red'),
      () => setAttribute('#health-disk', 'red', ['n2']),
    ),
    /^node-health-strategy=migrate-on-red keeps vm1 off n2, where #health-disk is red$/,
  ],
  [
    'a rule of the storage',
    all(pingOnlyOnN1, constraints(WITH_STORAGE + pingRuleXml('fs-clone'))),
    /^the constraint ping bans fs-clone, which vm1 needs, from n2, where pingd is 0$/,
  ],
  [
    'disabled storage',
    all(constraints(AFTER_STORAGE), pcs('resource meta fs-clone target-role=Stopped')),
    /^fs-clone has target-role=Stopped$/,
  ],
  [
    'a colocation that keeps two resources apart',
    all(
      (file) => file.add('resources', '<primitive id="ip" class="ocf" provider="pacemaker" type="Dummy"/>'),
      constraints('<rsc_location id="ip-on-n2" rsc="ip" node="n1" score="-INFINITY"/>'),
      constraints('<rsc_colocation id="apart" score="-INFINITY" rsc="vm1-clone" with-rsc="ip"/>'),
    ),
    /^the constraint apart with ip keeps vm1 off n2$/,
  ],
  [
    'an opt-in cluster',
    all(constraints(preferenceXml('n1', '0')), () => setProperty('symmetric-cluster', 'false')),
    /symmetric-cluster=false, and no constraint allows vm1 on n2$/,
  ],
  ['clone-max=1', pcs('resource meta vm1-clone clone-max=1'), /^vm1-clone has clone-max=1$/],
  [
    'a target role',
    pcs('resource meta vm1-clone target-role=Unpromoted'),
    /^vm1-clone has target-role=Unpromoted$/,
  ],
  [
    'stop-all-resources',
    () => setProperty('stop-all-resources', 'true'),
    /^the cluster has stop-all-resources=true$/,
  ],
];

export function exclusionTests(debian?: string): void {
  async function after(change: Change): Promise<CibFile> {
    const file = await protectedCib(debian);
    await file.add('resources', STORAGE);
    await file.settle();
    await change(file);
    await file.settle();
    return file;
  }

  test.for(CASES)('status names %s, and its remedy works', async ([, change, expected]) => {
    const file = await after(change);
    const { reason, next_step } = await status();
    expect(reason).toMatch(expected);
    await follow(file, next_step);
    expect(await placed(file)).toEqual(['Promoted n1', 'Unpromoted n2']);
  });

  test('status names the migration-threshold', async () => {
    await after(
      all(pcs('resource defaults update migration-threshold=2'), () =>
        setAttribute('fail-count-vm1#monitor_6000', '2', ['n2']),
      ),
    );
    expect(await status()).toEqual({
      reason: 'vm1 has reached migration-threshold=2 on n2 (vm1 has failed on n2)',
      next_step: 'fix the cause, then run: pcs resource cleanup vm1',
    });
  });

  test('the ban of a third node needs no remedy', async () => {
    const file = await after(
      all(
        (one) => one.join(3),
        pcs('resource meta vm1-clone clone-max=2'),
        constraints(banXml('n3')),
        pcs('node standby n2'),
      ),
    );
    expect(await status()).toEqual({ reason: 'n2 is in standby', next_step: 'pcs node unstandby n2' });
    await all(pcs('node unstandby n2'), (one) => limitMemory(one, 200, 200, 400))(file);
    await file.settle();
    const { reason, next_step } = await status();
    expect(reason).toMatch(/^n1 lacks .*; n2 lacks .*; the constraint prefer-n3 bans vm1 from n3$/);
    expect(next_step).not.toContain('prefer-n3');
  });

  test("the remedy of a setting precedes a supervisor's advice", async () => {
    await after(all(constraints(banXml('n2')), (file) => file.setScore('n1', '-INFINITY')));
    expect(await status('boot')).toEqual({
      reason: 'no node runs the guest (the constraint prefer-n2 bans vm1 from n2)',
      next_step: expect.stringMatching(
        /^pcs constraint remove prefer-n2; otherwise: if it does not start/,
      ) as string,
    });
  });

  test('no setting is blamed while Pacemaker is about to start the instance', async () => {
    const file = await after(all(constraints(banXml('n2')), (one) => limitMemory(one, 400, 400)));
    await execa('cibadmin', ['--delete', '--xpath', "//rsc_location[@id='prefer-n2']"]);
    expect((await status()).reason).toBe('Pacemaker has not started an instance of vm1 on another node');
    expect(await placed(file)).toContain('Unpromoted n2');
  });

  test('a protected guest and a standby need no run of the scheduler', async () => {
    const file = await after((one) => limitMemory(one, 400, 400));
    const ask = (): Promise<unknown> => status();
    expect(await countRuns(file, ask)).toBe(0);
    await file.follow('pcs node standby n2');
    await file.settle();
    expect(await countRuns(file, ask)).toBe(0);
  });

  test('twenty VMs that are down share the runs of the scheduler', async () => {
    const file = await protectedCib(debian);
    const vms = await multiplyVms(file, 20);
    await limitMemory(file, 8000, 8000);
    for (const vm of vms) await file.add('constraints', pingRuleXml(`${vm}-clone`, '', `ping-${vm}`));
    await file.settle();
    const began = performance.now();
    const runs = await countRuns(file, async () => {
      const named = (await statusOf(vms)).map(({ reason }) => reason?.match(/ping-\w+|capacity/g)?.join());
      expect(named).toEqual(vms.map((vm) => `ping-${vm},ping-${vm}`));
    });
    console.log(`twenty VMs that are down: ${runs} runs, ${Math.round(performance.now() - began)} ms`);
    expect(runs).toBe(3);
  });
}
