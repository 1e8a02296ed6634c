// Compares the predicted waits with the transition that Pacemaker's scheduler computes for a lost primary.
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { execa } from 'execa';
import { expect, onTestFinished, test } from 'vitest';
import { parseXml } from '../../src/common/xml.js';
import { EARLY_PROPERTIES, fencingWaitsOf } from '../../src/pacemaker/early-promotion.js';
import { readResourceSettings } from '../../src/pacemaker/resource-settings.js';

type Pairs = Readonly<Record<string, string>>;

interface Cluster {
  readonly properties?: Pairs;
  readonly vm?: Pairs;
  readonly clone?: Pairs;
  readonly fencer?: Pairs;
  /** The meta attributes of `ip`, a primitive that runs on the lost node. */
  readonly ip?: Pairs;
  readonly orders?: readonly string[];
}

const set = (type: string, id: string, pairs: Pairs = {}) =>
  `<${type} id="${id}-set">${Object.entries(pairs)
    .map(([name, value]) => `<nvpair id="${id}-${name}" name="${name}" value="${value}"/>`)
    .join('')}</${type}>`;

const AGENTS = { vm1: 'provider="kemari" type="vm"', other: 'provider="pacemaker" type="Dummy"' };

function history(id: string, operation: string, code = 0): string {
  const key = `1:1:${code}:00000000-0000-0000-0000-000000000000`;
  return `<lrm_resource id="${id}" class="ocf" ${id === 'vm1' ? AGENTS.vm1 : AGENTS.other}>
    <lrm_rsc_op id="${id}_last_0" operation="${operation}" call-id="1" rc-code="${code}" op-status="0" interval="0"
      transition-key="${key}" transition-magic="0:${code};${key}" op-digest="f2317cad3d54cec5d7d7aa7d0bf35cf8"/>
  </lrm_resource>`;
}

function node(id: number, isUp: boolean, score: number, resources: readonly string[]): string {
  return `<node_state id="${id}" uname="n${id}" in_ccm="${isUp}" crmd="${isUp ? 'online' : 'offline'}"
      join="${isUp ? 'member' : 'down'}" expected="member">
    <transient_attributes id="${id}">${set('instance_attributes', `status-${id}`, { 'master-vm1': `${score}` })}</transient_attributes>
    <lrm id="${id}"><lrm_resources>${resources.join('')}</lrm_resources></lrm></node_state>`;
}

/** n1 ran the primary and is lost. n2 has the replica. */
function cibOf({ properties = EARLY_PROPERTIES, vm = { requires: 'quorum' }, ...rest }: Cluster): string {
  const [storage, noIp] = [history('storage', 'start'), history('ip', 'monitor', 7)];
  return `<cib validate-with="pacemaker-3.7" admin_epoch="0" epoch="1" num_updates="0" have-quorum="1" dc-uuid="2">
    <configuration><crm_config>${set('cluster_property_set', 'options', properties)}</crm_config>
    <nodes>${[1, 2, 3].map((id) => `<node id="${id}" uname="n${id}"/>`).join('')}</nodes>
    <resources>
      <primitive id="fencer" class="stonith" type="fence_lab">${set('meta_attributes', 'fencer', rest.fencer)}</primitive>
      <primitive id="ip" class="ocf" ${AGENTS.other}>${set('meta_attributes', 'ip', rest.ip)}</primitive>
      <clone id="storage-clone"><primitive id="storage" class="ocf" ${AGENTS.other}/></clone>
      <clone id="vm1-clone">
        <primitive id="vm1" class="ocf" ${AGENTS.vm1}>${set('meta_attributes', 'vm1', vm)}</primitive>
        ${set('meta_attributes', 'clone', { promotable: 'true', interleave: 'true', 'clone-max': '2', ...rest.clone })}
      </clone>
    </resources>
    <constraints>${(rest.orders ?? []).map((one, at) => `<rsc_order id="order${at}" ${one}/>`).join('')}</constraints>
    </configuration><status>
      ${node(1, false, 1000, [history('vm1', 'promote'), history('ip', 'start'), storage])}
      ${node(2, true, 100, [history('vm1', 'start'), noIp, storage])}
      ${node(3, true, -1, [history('vm1', 'monitor', 7), noIp, storage])}
    </status></cib>`;
}

function causesOf(cluster: Cluster): string[] {
  const cib = parseXml(cibOf(cluster));
  const vm = readResourceSettings(cib, 'vm1');
  expect.assert(vm);
  return fencingWaitsOf(cib, vm).map(({ cause }) => cause);
}

async function schedulerWaits(cluster: Cluster): Promise<boolean> {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-transition-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  await writeFile(join(folder, 'cib.xml'), cibOf(cluster));
  await execa('crm_simulate', ['--run', '--xml-file=cib.xml', '--save-dotfile=graph.dot'], { cwd: folder });
  const graph = await readFile(join(folder, 'graph.dot'), 'utf8');
  const edges = [...graph.matchAll(/^"(.+)" -> "(.+)"/gm)];
  const later = new Set<string | undefined>(["stonith 'reboot' n1"]);
  for (const action of later) for (const [, from, to] of edges) if (from === action) later.add(to);
  expect(graph).toContain('"vm1_promote_0 n2" [ style=bold');
  return later.has('vm1_promote_0 n2');
}

const IP_FIRST = 'first="ip" then="vm1-clone" first-action="start" then-action="promote" kind="Optional"';
const VM_FIRST = 'first="vm1-clone" then="ip" first-action="promote" then-action="start"';

test.for<[string, Cluster, string[]]>([
  ['requires=quorum on the primitive', {}, []],
  ['requires=quorum on the clone', { vm: {}, clone: { requires: 'quorum' } }, []],
  ['the default of requires', { vm: {} }, ['requires']],
  [
    'a primitive that overrides its clone',
    { vm: { requires: 'fencing' }, clone: { requires: 'quorum' } },
    ['requires'],
  ],
  ['unfencing', { vm: {}, fencer: { provides: 'unfencing' } }, ['unfencing']],
  ['notifications', { clone: { notify: 'true' } }, ['notify']],
  ['an order after a storage clone', { orders: ['first="storage-clone" then="vm1-clone"'] }, []],
  ['an order after a primitive', { orders: [IP_FIRST] }, ['order']],
  [
    'an order after a primitive that needs only quorum',
    { orders: [IP_FIRST], ip: { requires: 'quorum' } },
    [],
  ],
  ['an order before a primitive', { orders: [VM_FIRST] }, ['order']],
  ['a one-way order before a primitive', { orders: [`${VM_FIRST} symmetrical="false"`] }, []],
  [
    'an order before a clone',
    { orders: ['first="vm1-clone" then="storage-clone" kind="Optional"'] },
    ['order'],
  ],
  [
    'a chain of orders',
    { orders: [VM_FIRST, 'first="ip" then="storage-clone" kind="Optional"'], ip: { requires: 'quorum' } },
    ['order'],
  ],
])('the prediction matches the scheduler with %s', async ([, cluster, causes]) => {
  expect(causesOf(cluster)).toEqual(causes);
  expect(await schedulerWaits(cluster)).toBe(causes.length > 0);
});

test.for<[Pairs, string[]]>([
  [{}, ['transition-delay', 'load-threshold']],
  [{ 'transition-delay': '0s', 'load-threshold': '0%' }, ['transition-delay']],
  [{ 'transition-delay': '1s', 'load-threshold': '1000%' }, ['load-threshold']],
  [{ ...EARLY_PROPERTIES, 'batch-limit': '1' }, ['batch-limit']],
  [{ ...EARLY_PROPERTIES, 'batch-limit': '30' }, []],
])('the controller waits with the properties %j because of %j', ([properties, causes]) => {
  expect(causesOf({ properties })).toEqual(causes);
});
