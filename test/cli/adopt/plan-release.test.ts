import { expect, test } from 'vitest';
import { storageOf } from '../../../src/cli/adopt/definition-check.js';
import { planRelease, type ReleaseEvidence } from '../../../src/cli/adopt/plan-release.js';
import type { CopiesReport, ReleaseReport } from '../../../src/cli/adopt/report.js';
import { parseXml } from '../../../src/common/xml.js';
import { DISK, domain, linesOf, state, VM, XML } from './reports.js';

const ORIGIN = { node: 'n1', autostarts: false, virtual_domain: null, imports: [] };
const STOPPED = {
  id: 'vm1',
  clone: 'vm1-clone',
  disabled: true,
  managed: true,
  primary: null,
  protected: false,
  nodes: [],
};
const ON_N2 = {
  ...{ ...STOPPED, disabled: false, primary: 'n2', protected: true },
  nodes: [{ node: 'n1', role: 'secondary', status: 'in sync', last_failure: null } as const],
};

function report(
  node: string,
  rest: Partial<ReleaseReport>,
  changes: Partial<CopiesReport> = {},
): ReleaseReport {
  const copies = {
    ...{ is_replicated: true, has_disk_data: true, paths: [DISK], records: ['/state'] },
    ...{ is_inconsistent: false, is_restoring: false, changed_disk: null, ...changes },
  };
  const durable = node === 'n1' ? state(3, 'n1', 'clean') : state(2, 'n1', 'outdated');
  return { node, libvirt: null, is_active: false, durable, copies, ...rest };
}

const own = (rest: Partial<ReleaseReport>, copies?: Partial<CopiesReport>) => ({
  own: report('n1', rest, copies),
});
const other = (rest: Partial<ReleaseReport>, copies?: Partial<CopiesReport>) => ({
  others: [report('n2', rest, copies)],
});

function plan(changes: Partial<ReleaseEvidence>) {
  return planRelease({
    ...{ resource: 'vm1', domain: VM, configured: STOPPED, definition: '/saved.xml', origin: ORIGIN },
    ...{ tpm: 'none', has_unmanaged_virtual_domain: false },
    ...own({}),
    ...other({}),
    ...changes,
  });
}

function steps(changes: Partial<ReleaseEvidence>): string[] {
  const result = plan(changes);
  if ('reasons' in result) throw new Error(result.reasons.join('\n'));
  return linesOf(result.stop, result.remove, result.start);
}

const remove = (node: string) => `${node}: rm -rf --one-file-system /state`;

test('the guest moves here, and the resource is gone before libvirt gets the domain', () => {
  const others = [report('n2', { is_active: true }), report('n3', {}, { records: [] })];
  expect(steps({ configured: ON_N2, others, tpm: 'unexported' })).toEqual([
    'n1: pcs resource ban vm1-clone n3 --wait',
    'n1: pcs resource ban vm1-clone n2 --wait',
    'n1: pcs resource disable vm1-clone --wait',
    'n1: kemari export-tpm vm1',
    'n1: pcs resource delete vm1',
    'n1: virsh define /saved.xml',
    'n1: virsh start vm1',
    remove('n2'),
    remove('n1'),
  ]);
});

test("only the other nodes' copies are outdated", () => {
  expect(plan({})).toMatchObject({ outdated: [{ node: 'n2', path: DISK }] });
});

test('any node may take a stopped VM that has only shared disks', () => {
  const shared = { is_replicated: false, paths: [] };
  const changes = { ...own({}, shared), ...other({ durable: state(4, 'n2', 'clean') }, shared) };
  expect(steps(changes)).toContain('n1: virsh start vm1');
});

test('a repeated command continues after it has removed the records of the other node', () => {
  const changes = { ...own({ libvirt: domain() }), ...other({ durable: null }, { records: [] }) };
  expect(steps({ ...changes, configured: undefined, tpm: 'superseded' })).toEqual([remove('n1')]);
});

test('the copy of a node whose records are removed is still outdated', () => {
  const changes = { ...own({ libvirt: domain() }), ...other({ durable: null }, { records: [], paths: [] }) };
  expect(plan({ ...changes, configured: undefined })).toMatchObject({
    outdated: [{ node: 'n2', path: DISK }],
  });
});

test('a VM that Kemari has not run keeps its TPM state, and has no outdated copy', () => {
  const changes = { ...own({ durable: null }), ...other({ durable: null }), tpm: 'unexported' } as const;
  expect(steps(changes).join()).not.toContain('export-tpm');
  expect(plan(changes)).toMatchObject({ outdated: [] });
});

const LEFTOVER = { configured: undefined, definition: { reasons: ['an old disk'] } };

test('an undone adoption starts the domain that libvirt still has, without a peer', () => {
  const changes = {
    ...LEFTOVER,
    ...own({ durable: null, libvirt: domain({ state: 'shut off' }) }),
    others: [],
  };
  expect(steps(changes)).toEqual(['n1: virsh start vm1', remove('n1')]);
});

test.each<[string, Partial<ReleaseEvidence>]>([
  ['an old disk', { ...LEFTOVER, ...own({ libvirt: domain({ state: 'shut off' }) }) }],
  [
    'libvirt has the domain vm1 on n2',
    { configured: undefined, ...own({ durable: null }), ...other({ durable: null, libvirt: domain() }) },
  ],
  ['n2 has the newest state', other({ durable: state(4, 'n2', 'clean') })],
  [
    'n2 has the newest state',
    { ...own({ libvirt: domain() }), ...other({ durable: state(4, 'n2', 'clean') }), configured: undefined },
  ],
  ['do not prove', other({ durable: null })],
  ['do not prove', own({ durable: state(3, 'n1', 'protected') })],
  ['failover journal on n2', other({ durable: { ...state(2, 'n1', 'outdated'), journal: 1 } })],
  ['a restore of vm1 has not finished on n2', other({}, { is_restoring: true })],
  ['resync of vm1 has not finished', own({}, { is_inconsistent: true })],
  ['vda on n1 was replaced', own({}, { changed_disk: 'vda' })],
  ['still runs on n2', { ...other({ is_active: true }), configured: undefined }],
  ['libvirt already has the domain vm1 on n2', other({ libvirt: domain({ state: 'shut off' }) })],
  ['libvirt already has the domain vm1 on n1', own({ libvirt: domain({ state: 'shut off' }) })],
  ['lacks the newest TPM state', { configured: undefined, tpm: 'unexported' }],
  ['lacks the newest TPM state', { ...own({ libvirt: domain() }), configured: undefined, tpm: 'unexported' }],
  ['have both changed the TPM state', { tpm: 'diverged' }],
  ['cannot move to n1', { configured: { ...ON_N2, protected: false } }],
  ['does not manage', { configured: { ...ON_N2, managed: false } }],
  [
    'so n2 has its data',
    { ...own({ durable: null }), ...other({ durable: null }), origin: { ...ORIGIN, node: 'n2' } },
  ],
  ['another disk', { definition: { reasons: ['another disk'] } }],
])('refuses: %s', (reason, changes) => {
  expect(plan(changes)).toEqual({ reasons: [expect.stringContaining(reason)] });
});

test.each([
  ['vm1.img', 'moved.img', 'disk vda'],
  ["type='raw'", "type='qcow2'", 'disk vda'],
  ['</os>', '<nvram>/vars.fd</nvram></os>', 'NVRAM file'],
  ['</devices>', "<tpm><backend><source type='dir' path='/tpm'/></backend></tpm></devices>", 'TPM state'],
])('a definition with %s differs from one with %s', (before, after, part) => {
  const [old, now] = [storageOf(parseXml(XML)), storageOf(parseXml(XML.replace(before, after)))];
  expect([...now.keys()].filter((key) => now.get(key) !== old.get(key))).toEqual([part]);
});
