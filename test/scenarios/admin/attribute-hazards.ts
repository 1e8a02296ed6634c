// Each hazard is compared with what the scheduler does when the attribute really changes, before and after the remedy.
import { expect } from 'vitest';
import { readAttributeHazards } from '../../../src/monitoring/read-hazards.js';
import { formatConstraint } from '../../../src/pacemaker/fencing-constraint.js';
import type { Hazard } from '../../../src/pacemaker/hazards.js';
import { formatMoveConstraint } from '../../../src/pacemaker/move-constraint.js';
import { cibConfiguration } from '../../../src/pacemaker/tools.js';
import { AFTER_STORAGE, STORAGE, testWithPacemaker as test, type CibFile } from '../../fixtures/cib-file.js';
import {
  NODES,
  countRuns,
  multiplyVms,
  pingRuleXml,
  placed,
  protectedCib,
  ruleXml,
  setAttribute,
  setProperty,
} from './what-if-steps.js';

interface Case {
  readonly constraints?: string;
  readonly properties?: Readonly<Record<string, string>>;
  readonly resources?: string;
  /** The values of the attributes at a fault. Before it, they are 1. Default: pingd is 0. */
  readonly fault?: Readonly<Record<string, string | undefined>>;
}

const BAN = 'score="-INFINITY"';
const WITH_STORAGE = '<rsc_colocation id="with-fs" score="INFINITY" rsc="vm1-clone" with-rsc="fs-clone"/>';
const PING =
  '<clone id="gateway-clone"><primitive id="gateway" class="ocf" provider="pacemaker" type="ping"/></clone>';
const RED = { '#health-disk': 'red' };

const HAZARDS: readonly [string, Case, RegExp][] = [
  [
    'the usual ping rule',
    { constraints: pingRuleXml() },
    /^the constraint ping can shut the guest down when the node attribute pingd changes on all nodes$/,
  ],
  [
    'a rule for the Promoted role',
    { constraints: pingRuleXml('vm1-clone', 'Promoted') },
    /ping can pause the guest/,
  ],
  [
    'a finite score that outweighs the promotion score',
    { constraints: ruleXml('low', 'vm1-clone', 'score="-50000" role="Promoted"', 'pingd eq 0') },
    /low can pause/,
  ],
  [
    'a rule on two attributes',
    { constraints: ruleXml('both', 'vm1-clone', BAN, 'a ne 1', 'b lte 0'), fault: { a: '0', b: '0' } },
    /both .* a or b changes/,
  ],
  [
    'a resource pattern',
    { constraints: pingRuleXml().replace('rsc="vm1-clone"', 'rsc-pattern="^vm"') },
    /constraint ping /,
  ],
  [
    'a reference to the rule of another resource',
    {
      constraints: `${pingRuleXml('fs-clone')}<rsc_location id="same" rsc="vm1-clone"><rule id-ref="ping-rule"/></rsc_location>`,
    },
    /constraint same /,
  ],
  [
    'a score attribute',
    {
      constraints: ruleXml('scored', 'vm1-clone', 'score-attribute="rank"', 'rank defined'),
      fault: { rank: '-INFINITY' },
    },
    /scored .* rank changes/,
  ],
  [
    'a preference in an opt-in cluster',
    {
      constraints: ruleXml('allow', 'vm1-clone', 'score="100"', 'pingd gt 0'),
      properties: { 'symmetric-cluster': 'false' },
    },
    /allow can shut/,
  ],
  [
    'a rule of an earlier resource',
    { constraints: AFTER_STORAGE + pingRuleXml('fs-clone') },
    /ping can shut/,
  ],
  [
    'a rule of a colocated resource',
    { constraints: WITH_STORAGE + pingRuleXml('fs-clone') },
    /ping can shut/,
  ],
  [
    'migrate-on-red',
    { properties: { 'node-health-strategy': 'migrate-on-red' }, fault: RED },
    /node-health-strategy=migrate-on-red can shut .* #health-disk changes/,
  ],
  [
    'progressive health with storage',
    { constraints: AFTER_STORAGE, properties: { 'node-health-strategy': 'progressive' }, fault: RED },
    /progressive can shut/,
  ],
  [
    'a rule on a health attribute',
    { constraints: ruleXml('ill', 'vm1-clone', BAN, '#health-disk eq red'), fault: RED },
    /ill can shut/,
  ],
];

const HARMLESS: readonly [string, Case][] = [
  [
    'a preference for connected nodes',
    { constraints: ruleXml('r', 'vm1-clone', 'score="50000" role="Promoted"', 'pingd gt 0') },
  ],
  [
    'a small penalty',
    { constraints: ruleXml('r', 'vm1-clone', 'score="-50" role="Promoted"', 'pingd lt 1') },
  ],
  ['a ping rule for one node', { constraints: ruleXml('r', 'vm1-clone', BAN, 'pingd lt 1', '#uname eq n1') }],
  ['a ping rule of an unrelated resource', { constraints: pingRuleXml('fs-clone') }],
  [
    'a ping rule behind an optional order',
    { constraints: AFTER_STORAGE.replace('/>', ' kind="Optional"/>') + pingRuleXml('fs-clone') },
  ],
  [
    'the score of the ping agent',
    {
      resources: PING,
      constraints: ruleXml('r', 'vm1-clone', 'score-attribute="pingd"', 'pingd defined'),
      fault: { pingd: undefined },
    },
  ],
  [
    'a score attribute that counts only if it is positive',
    {
      constraints: ruleXml('r', 'vm1-clone', 'score-attribute="rank"', 'rank gt 0'),
      fault: { rank: '-1000000' },
    },
  ],
];

async function hazards(resources: readonly string[] = ['vm1']): Promise<Hazard[]> {
  return [...(await readAttributeHazards(await cibConfiguration(), resources)).values()].flat();
}

const hasPrimary = async (file: CibFile): Promise<boolean> =>
  (await placed(file)).some((one) => one.startsWith('Promoted'));

export function attributeHazardTests(debian?: string): void {
  async function prepare({
    constraints = '',
    properties = {},
    resources = '',
    fault = { pingd: '0' },
  }: Case) {
    const file = await protectedCib(debian);
    await file.add('resources', STORAGE + resources);
    await file.settle();
    for (const name of Object.keys(fault)) await setAttribute(name, '1');
    await file.add('constraints', constraints);
    for (const [name, value] of Object.entries(properties)) await setProperty(name, value);
    const fail = async (): Promise<void> => {
      for (const [name, value] of Object.entries(fault)) await setAttribute(name, value);
    };
    return { file, fail };
  }

  test.for(HAZARDS)('%s is a hazard, and the guest survives after the remedy', async ([, setup, reason]) => {
    const { file, fail } = await prepare(setup);
    const found = await hazards();
    expect(found.map((one) => one.reason)).toEqual([expect.stringMatching(reason)]);
    const healthy = await file.text();
    await fail();
    expect(await hasPrimary(file)).toBe(false);
    await file.edit(() => healthy);
    await file.follow(found[0]?.next_step ?? '');
    expect(await hazards()).toEqual([]);
    await fail();
    expect(await placed(file)).toEqual(['Promoted n1', 'Unpromoted n2']);
  });

  test.for(HARMLESS)('%s is no hazard', async ([, setup]) => {
    const { file, fail } = await prepare(setup);
    expect(await hazards()).toEqual([]);
    await fail();
    expect(await hasPrimary(file)).toBe(true);
  });

  test("a rule is also a hazard while the primary's node is in maintenance", async () => {
    await prepare({ constraints: pingRuleXml() });
    await setAttribute('maintenance', 'true', ['n1']);
    expect(await hazards()).toHaveLength(1);
  });

  test('an attribute counts unless it is only permanent', async () => {
    const file = await protectedCib(debian);
    await file.add('constraints', ruleXml('r', 'vm1-clone', BAN, 'rack eq 9'));
    await setProperty('node-health-strategy', 'only-green');
    await setAttribute('#health-rack', 'green', NODES, 'forever');
    expect(await hazards()).toHaveLength(1);
    await setAttribute('rack', '1', ['n1'], 'forever');
    expect(await hazards()).toEqual([]);
    await setAttribute('rack', '1', ['n2']);
    expect(await hazards()).toHaveLength(1);
  });

  test("Kemari's own constraints and rules on #uname need no run of the scheduler", async () => {
    const file = await protectedCib(debian);
    const claim = { owner: 'n1', generation: 2, engine_id: crypto.randomUUID() };
    await file.add('constraints', formatConstraint('vm1', 'vm1-clone', claim));
    await file.add('constraints', formatMoveConstraint('vm1', 'vm1-clone', 'n1', Date.now()));
    await file.add('constraints', ruleXml('r', 'vm1-clone', BAN, '#uname eq n3'));
    const runs = await countRuns(file, async () => {
      expect(await hazards()).toEqual([]);
    });
    expect(runs).toBe(0);
  });

  test.for([
    ['harmless rules', 0, 1],
    ['a harmless and a fatal rule', 20, 3],
  ] as const)('twenty VMs with %s share the runs of the scheduler', async ([name, count, runs]) => {
    const file = await protectedCib(debian);
    const vms = await multiplyVms(file, 20);
    await setAttribute('pingd', '1');
    for (const vm of vms) {
      await file.add('constraints', ruleXml(`prefer-${vm}`, `${vm}-clone`, 'score="50000"', 'pingd gt 0'));
      if (count > 0) await file.add('constraints', pingRuleXml(`${vm}-clone`, '', `ping-${vm}`));
    }
    const began = performance.now();
    const counted = await countRuns(file, async () => {
      const named = (await hazards(vms)).map(({ next_step }) => next_step.split(' ').at(-1));
      expect(named).toEqual(vms.slice(0, count).map((vm) => `ping-${vm}`));
    });
    console.log(`twenty VMs with ${name}: ${counted} runs, ${Math.round(performance.now() - began)} ms`);
    expect(counted).toBe(runs);
  });
}
