import { expect, test } from 'vitest';
import { planDrill, type DrillEvidence } from '../../../src/cli/drill/plan.js';
import { parseXml } from '../../../src/common/xml.js';
import { localInstanceOf } from '../../../src/monitoring/local-instance.js';
import { evidenceOf, protectionOf, type VmOverview } from '../../../src/monitoring/overview.js';
import { readClusterStatus } from '../../../src/pacemaker/cluster-status.js';

/** The status attributes of each VM by node. */
type Placement = Readonly<Record<string, Readonly<Record<string, string>>>>;

const PAIR = { n1: 'protected', n2: 'in sync' };

function evidence(placement: Placement, change: Partial<DrillEvidence> = {}, flags = ''): DrillEvidence {
  const instances = Object.entries(placement).flatMap(([id, nodes]) =>
    Object.keys(nodes).map(
      (node) =>
        `<resource id="${id}" resource_agent="ocf:kemari:vm" managed="true" ${flags}><node name="${node}"/></resource>`,
    ),
  );
  const nodes = ['n1', 'n2', 'n3'].map((name) => `<node name="${name}" online="true"/>`);
  const cluster = readClusterStatus(
    parseXml(`<r><current_dc with_quorum="true"/><nodes>${nodes.join('')}</nodes>${instances.join('')}
      <resource id="ip" managed="true"><node name="n1"/></resource></r>`),
  );
  const vms = Object.entries(placement).map(([resource, statuses]): VmOverview => {
    const published = Object.entries(statuses).map(([node, status]) => ({
      node,
      status,
      condition: undefined,
    }));
    const protection = protectionOf(evidenceOf(resource, cluster, undefined, published));
    return {
      resource,
      protection,
      local: { ...localInstanceOf({}), read_at_ms: 0 },
      is_local: false,
      host_hazards: [],
    };
  });
  return {
    ...{ resource: 'vm1', fence: false, local_node: 'n2', overview: { cluster, vms } },
    ...{ hazards: new Map(), fencings: new Map(), cib: parseXml('<configuration/>'), ...change },
  };
}

const refusal = (...reasons: RegExp[]) => ({
  reasons: reasons.map((reason): unknown => expect.stringMatching(reason)),
});

test.each(['n1', 'n2', 'n3'])('a kill from %s affects only the named VM', (local_node) => {
  expect(planDrill(evidence({ vm1: PAIR, vm2: { n1: 'solo' } }, { local_node }))).toEqual({
    ...{ resource: 'vm1', fence: false, target: 'n1', other_resources: [], online_nodes: ['n1', 'n2', 'n3'] },
    vms: [{ resource: 'vm1', loses: 'primary', survivor: 'n2' }],
  });
});

test('a fencing affects each VM with a copy on the node, and the other resources there', () => {
  const placement = {
    opposite: { n1: 'in sync', n3: 'protected' },
    spare: { n1: 'empty', n2: 'protected', n3: 'in sync' },
    unrelated: { n3: 'solo' },
    vm1: PAIR,
  };
  expect(planDrill(evidence(placement, { fence: true }))).toMatchObject({
    vms: [
      { resource: 'vm1', loses: 'primary', survivor: 'n2' },
      { resource: 'opposite', loses: 'replica', survivor: 'n3' },
    ],
    other_resources: ['ip'],
  });
});

test.each([
  [{ n1: 'solo', n2: 'outdated' }, /^vm1: unprotected: .*; next step: /],
  [{ n1: 'syncing 40%', n2: 'receiving 40%' }, /^vm1: syncing: .*kemari status vm1 --wait$/],
  [{ n1: 'frozen', n2: 'in sync' }, /^vm1: frozen: /],
  [{ n1: 'protected', n2: 'in sync, disks out of reach' }, /n2 cannot take over/],
  [{ n1: 'empty', n2: 'empty' }, /^vm1: down: /],
])('the drill refuses a VM in the states %j', (states, reason) => {
  expect(planDrill(evidence({ vm1: states }))).toEqual(refusal(reason));
});

test('a fencing is refused for every unprotected VM on the node', () => {
  const placement = { vm1: PAIR, vm2: { n1: 'solo' }, vm3: { n1: 'receiving 0%', n2: 'syncing 0%' } };
  expect(planDrill(evidence(placement, { fence: true }))).toEqual(refusal(/^vm2: /, /^vm3: /));
});

test('the node that would be fenced names the node to run the drill on', () => {
  const plan = planDrill(evidence({ vm1: PAIR }, { fence: true, local_node: 'n1' }));
  expect(plan).toEqual(refusal(/would fence this node.*run this command on n2$/));
});

test('a hazard of any VM is refused with its remedy', () => {
  const hazards = new Map([['vm2', [{ reason: 'an order reboots the guest', next_step: 'remove it' }]]]);
  expect(planDrill(evidence({ vm1: PAIR, vm2: PAIR }, { hazards }))).toEqual(
    refusal(/^vm2: hazard: an order reboots the guest; next step: remove it$/),
  );
});

test('a pair that cannot use its witness is refused', () => {
  const armed = evidence({ vm1: PAIR });
  const witness = { armed: false, host: null, reason: 'no answer', failover_waits: null };
  const vms = armed.overview.vms.map((vm) => ({ ...vm, protection: { ...vm.protection, witness } }));
  expect(planDrill({ ...armed, overview: { ...armed.overview, vms } })).toEqual(
    refusal(/not armed: no answer/),
  );
});

test('a pending fencing or operation is refused, but a monitor is not', () => {
  const pending = { status: 'pending', action: 'reboot', completed: undefined, reason: undefined } as const;
  const fencings = new Map([['n2', pending]]);
  expect(planDrill(evidence({ vm1: PAIR }, { fencings }))).toEqual(refusal(/is fencing n2/));
  expect(planDrill(evidence({ vm1: PAIR }, {}, 'pending="Demoting"'))).toEqual(
    refusal(/vm1 on n1/, /vm1 on n2/),
  );
  expect(planDrill(evidence({ vm1: PAIR }, {}, 'pending="Monitoring"'))).toHaveProperty('target', 'n1');
});

test.for(['fence', 'standby', 'stop', 'block'])('on-fail=%s allows only --fence', (value) => {
  const cib =
    parseXml(`<configuration><clone id="c"><primitive id="vm1" provider="kemari" type="vm"><operations>
    <op id="m" name="monitor" interval="5s" role="Promoted" on-fail="${value}"/></operations></primitive></clone></configuration>`);
  expect(planDrill(evidence({ vm1: PAIR }, { cib }))).toEqual(
    refusal(new RegExp(`on-fail=${value} .* use --fence$`)),
  );
  expect(planDrill(evidence({ vm1: PAIR }, { cib, fence: true }))).toHaveProperty('target', 'n1');
});

test('an unknown VM and a cluster that does not answer are refused', () => {
  expect(planDrill(evidence({ vm2: PAIR }))).toEqual(refusal(/has no VM vm1/));
  expect(planDrill(evidence({}, { overview: { cluster: 'refused', vms: [] } }))).toEqual(
    refusal(/failed to query/),
  );
});
