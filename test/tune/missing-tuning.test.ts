import { expect, test } from 'vitest';
import { parseXml } from '../../src/common/xml.js';
import type { DiskWait } from '../../src/config/disk-wait.js';
import type { Finding } from '../../src/doctor/finding.js';
import { readSettings } from '../../src/doctor/settings.js';
import { fencingWaitsOf } from '../../src/pacemaker/early-promotion.js';
import { promoteHazardsOf } from '../../src/pacemaker/failed-promote.js';
import { examineTuning } from '../../src/tune/examine-tuning.js';
import { hasWitness } from '../../src/tune/missing-tuning.js';
import { evidenceOf } from './cluster.js';

/** Each text lists NAME=VALUE pairs, separated by commas. */
interface Vm extends Partial<DiskWait> {
  readonly parameters?: string;
  readonly meta?: string;
  readonly on_fail?: string;
}

const TUNED: Vm = { parameters: 'witness=third', meta: 'requires=quorum' };
const JOURNALED: Vm = { ...TUNED, parameters: 'witness=third,failover_journal_mib=256' };
const SHARED: Vm = { disk_wait: 'a shared disk', lacks_journal: true };

function nvpairs(text = ''): string {
  return text.replace(/([^=,]+)=([^,]*),?/g, '<nvpair name="$1" value="$2"/>');
}

/** The findings about vm2. */
function examine(first: Vm, second: Vm, defaults = ''): Finding[] {
  const vms = [first, second];
  const clones = vms.map(
    ({ parameters, meta, on_fail = 'demote' }, at) => `<clone id="vm${at + 1}-clone">
      <primitive id="vm${at + 1}" provider="kemari" type="vm">
      <instance_attributes>${nvpairs(parameters)}</instance_attributes><meta_attributes>${nvpairs(meta)}</meta_attributes>
      <operations><op name="promote" on-fail="${on_fail}"/></operations></primitive></clone>`,
  );
  const cib =
    parseXml(`<cib><nodes><node uname="n1"/><node uname="n2"/></nodes><resources>${clones.join('')}</resources>
    <rsc_defaults><meta_attributes>${nvpairs(defaults)}</meta_attributes></rsc_defaults></cib>`);
  const settings = readSettings(cib);
  const inspected = settings.vms.map((vm, at) => ({
    id: vm.id,
    has_witness: hasWitness(vm),
    issuer: undefined,
    unarmed_reason: undefined,
    disk_wait: undefined,
    ...vms[at],
    waits: fencingWaitsOf(cib, vm.resource),
    promote_hazards: promoteHazardsOf(cib, vm.resource),
  }));
  return examineTuning({ ...evidenceOf(), settings, vms: inspected }).filter(({ about }) =>
    about.endsWith('vm2'),
  );
}

test.for<[string, Vm, Vm, string, string?]>([
  ['an untuned VM', TUNED, {}, 'witness=third meta requires=quorum'],
  ['a VM with only a witness', TUNED, { parameters: 'witness=third' }, 'meta requires=quorum'],
  ['a VM beside one with only a witness', { parameters: 'witness=n1 n2' }, {}, "'witness=n1 n2'"],
  ['a shared disk', TUNED, SHARED, 'witness=third'],
  [
    'a shared disk beside a journal',
    JOURNALED,
    SHARED,
    'witness=third failover_journal_mib=256 meta requires=quorum',
  ],
  ['a replicated disk beside a journal', JOURNALED, {}, 'witness=third meta requires=quorum'],
  [
    'a VM that declines the journal',
    JOURNALED,
    { ...SHARED, parameters: 'failover_journal_mib=0' },
    'witness=third',
  ],
  ['a VM that requires fencing', JOURNALED, { ...SHARED, meta: 'requires=fencing' }, 'witness=third'],
  ['a default of requires', TUNED, {}, 'witness=third meta requires=quorum', 'requires=fencing'],
  [
    'a default threshold',
    TUNED,
    SHARED,
    'witness=third meta migration-threshold=INFINITY',
    'migration-threshold=3',
  ],
])('doctor gives the missing settings for %s', ([, first, second, settings, defaults]) => {
  expect(examine(first, second, defaults)).toMatchObject([
    { verdict: 'weak', remedy: `pcs resource update vm2 ${settings}` },
  ]);
});

test('doctor warns of the risk of a journal that it advises', () => {
  expect(examine(JOURNALED, SHARED)[0]?.says).toContain('the guest loses');
  expect(examine(JOURNALED, {})[0]?.says).not.toContain('the guest loses');
});

test.for<[string, Vm, Vm]>([
  ['no VM is tuned', {}, {}],
  ['both VMs are tuned', TUNED, TUNED],
  ['a failed promote would cost the replica', TUNED, { on_fail: 'restart' }],
])('doctor advises no setting if %s', ([, first, second]) => {
  expect(examine(first, second)).toEqual([]);
});
