import { expect, test } from 'vitest';
import { planAdoption, type AdoptEvidence, type AdoptPlan } from '../../../src/cli/adopt/plan-adopt.js';
import type { AdoptReport, DiskReport, HostReport } from '../../../src/cli/adopt/report.js';
import { referenceTo } from '../../../src/cli/adopt/virsh.js';
import { DISK, domain, linesOf, state, VM } from './reports.js';

const [SAVED, CONFIG, KEY] = ['/etc/kemari/libvirt/vm1.xml', '/etc/kemari/vm1.xml', '/etc/kemari/sync.key'];
const PREPARED = { [SAVED]: 'saved', [CONFIG]: 'config', [KEY]: 'key' };

function disk(found: Partial<DiskReport['found']>, place: Partial<DiskReport> = {}): DiskReport {
  const image = {
    is_file: true,
    is_on_drbd: false,
    identity: 'a',
    bytes: 4096,
    allocated_bytes: 1024,
    copy_bytes: 1024,
    is_blank: false,
  };
  return { mount: '/', is_local: true, free_bytes: 8192, found: found && { ...image, ...found }, ...place };
}

function report(node: string, host: Partial<HostReport>, rest: Partial<AdoptReport> = {}): AdoptReport {
  const defaults = {
    problems: [],
    available_mib: 1024,
    probe: '{}',
    disks: { vda: disk({}) },
    files: PREPARED,
  };
  return {
    node,
    libvirt: null,
    is_active: false,
    durable: null,
    host: { ...defaults, places: {}, stores: [], ...host },
    ...rest,
  };
}

const own = (host: Partial<HostReport>) => ({ own: report('n1', host, { libvirt: domain() }) });
const other = (host: Partial<HostReport>, rest?: Partial<AdoptReport>) => ({
  others: [report('n2', host, rest)],
});
const disks = (here: DiskReport, there: DiskReport) => ({
  ...own({ disks: { vda: here } }),
  ...other({ disks: { vda: there } }),
});

function plan(changes: Partial<AdoptEvidence>) {
  return planAdoption({
    ...{
      resource: 'vm1',
      vm: VM,
      had_tpm: false,
      bases: new Map(),
      import_options: [],
      config_digest: 'config',
    },
    ...{
      saved: { text: '', digest: 'saved', imports: [] },
      has_virtual_domain: false,
      had_virtual_domain: false,
    },
    ...{ cluster_problems: [], exclusive_mounts: [], named: [], chosen: () => 'auto' },
    ...own({}),
    ...other({}),
    ...changes,
  });
}

function accepted(changes: Partial<AdoptEvidence>): AdoptPlan {
  const result = plan(changes);
  if ('reasons' in result) throw new Error(result.reasons.join('\n'));
  return result;
}

test('a local disk gets a blank image, and the nodes get the files', () => {
  const { files, leave, create } = accepted({
    ...own({ files: {} }),
    ...other({ files: {}, disks: { vda: disk(null) } }),
    import_options: ['--bridge', 'br0'],
  });
  expect(linesOf(files, leave, create)).toEqual([
    `n1: # save libvirt's definition as ${SAVED}`,
    `n1: tail -n +2 ${SAVED} | kemari import - ${CONFIG} --bridge br0`,
    'n1: kemari keygen',
    ...[SAVED, CONFIG, KEY].map((path) => `n2: # receive a copy of ${path}`),
    expect.stringMatching(/^n2: .*qemu-img create -f raw \S+ 4096\) && mv -n \S+ \/images\/vm1.img$/),
    'n1: virsh shutdown vm1',
    'n1: virsh undefine --keep-nvram vm1',
    'n1: pcs resource create vm1 ocf:kemari:vm disk_mode=replicated promotable',
  ]);
});

test('only the resource remains once libvirt has lost the domain', () => {
  const { files, leave, create } = accepted({ own: report('n1', {}) });
  expect(linesOf(files, leave, create)).toEqual(['n1: pcs resource create vm1 ocf:kemari:vm promotable']);
});

test('a transient domain is defined before its shutdown, and every node undefines it', () => {
  const { leave } = accepted({
    own: report('n1', {}, { libvirt: domain({ is_persistent: false }) }),
    ...other({}, { libvirt: domain({ state: 'shut off' }) }),
    ...{ had_tpm: true, has_virtual_domain: true, had_virtual_domain: true },
  });
  expect(linesOf(leave)).toEqual([
    'n1: pcs resource unmanage vm1 --monitor',
    `n1: virsh define ${SAVED}`,
    'n1: virsh shutdown vm1',
    'n1: pcs resource delete vm1 --force',
    'n1: crm_resource --wait',
    'n2: virsh undefine --keep-nvram --keep-tpm vm1',
    'n1: virsh undefine --keep-nvram --keep-tpm vm1',
  ]);
});

const DEVICE = disk({ is_file: false, identity: null }, { is_local: false });

test.each([
  ['devices without an identity', disks(DEVICE, DEVICE)],
  ['an image that the other node lacks on NFS', disks(disk({}, { is_local: false }), disk(null))],
])('the operator must give the mode of %s', (_name, changes) => {
  expect(plan(changes)).toEqual({ reasons: [], unknown: VM.disks });
});

test("the operator's answer becomes the parameter", () => {
  const { create } = accepted({ ...disks(DEVICE, DEVICE), chosen: () => 'shared' });
  expect(linesOf(create)[0]).toContain(' disk_mode=vda:shared ');
});

const withCd = (bytes: number) => {
  const places = (size: number) => ({
    '/cd.iso': { mount: '/', is_local: true, free_bytes: 8192, bytes: size },
  });
  return {
    vm: { ...VM, kernel: '/cd.iso' },
    ...own({ files: { ...PREPARED, '/cd.iso': 'cd' }, places: places(bytes) }),
    ...other({ disks: { vda: disk(null) }, places: places(0) }),
  };
};

test('a disk and a copied image may fill the free space together', () => {
  expect(linesOf(accepted(withCd(7168)).files)).toContain('n2: # receive a copy of /cd.iso');
});

function withBase(theirs: string | undefined, there: DiskReport) {
  return {
    bases: new Map([['vda', ['/base']]]),
    ...own({ files: { ...PREPARED, '/base': 'base' } }),
    ...other({ files: { ...PREPARED, ...(theirs && { '/base': theirs }) }, disks: { vda: there } }),
  };
}

test.each(['another', undefined])(
  'the base of a replicated disk is neither compared nor copied (%s)',
  (theirs) => {
    expect(linesOf(accepted(withBase(theirs, disk(null))).files).join()).not.toContain('/base');
  },
);

test('the base of a shared disk is copied', () => {
  expect(linesOf(accepted(withBase(undefined, disk({}))).files)).toEqual(['n2: # receive a copy of /base']);
});

test("a store on the mount of a shared disk is not the peer's own", () => {
  expect(accepted(other({ stores: [{ path: '/vars.fd', mount: '/' }] })).files).toEqual([]);
});

test.each<[string, Partial<AdoptEvidence>]>([
  [`${DISK} does not fit on n2`, withCd(7169)],
  ['/vars.fd has data on n2', other({ stores: [{ path: '/vars.fd', mount: '/var' }] })],
  ['/tpm has data on n2', other({ stores: [{ path: '/tpm', mount: '/' }], disks: { vda: disk(null) } })],
  [`${DISK} has data on n2`, disks(disk({}), disk({ identity: 'b' }))],
  [
    `${DISK} has data on n2`,
    disks(disk({}), disk({ identity: 'b', is_blank: true, allocated_bytes: 2 ** 21 })),
  ],
  [`${DISK} has data on n2`, { ...disks(DEVICE, DEVICE), chosen: () => 'replicated' }],
  ['is the same storage on n2', { chosen: () => 'replicated' }],
  ['is another disk on n2', { ...disks(disk({}), disk({ is_blank: true })), chosen: () => 'shared' }],
  ['has another size on n2', disks(disk({}), disk({ identity: 'b', is_blank: true, bytes: 512 }))],
  ['does not fit on n2', disks(disk({}), disk(null, { free_bytes: 512 }))],
  ['counts as blank', disks(disk({ is_blank: true }), disk(null))],
  ['--disk-mode names vdz', { named: ['vda', 'vdz'] }],
  ['is on DRBD', disks(disk({ is_on_drbd: true }), disk(null))],
  ['mounts on one node at a time', { ...disks(disk({}), disk(null)), exclusive_mounts: ['/'] }],
  ['n2: the replica needs 256 MiB', other({ available_mib: 255 })],
  ['does not fit on n2', disks(disk({ copy_bytes: 8193 }), disk(null))],
  ['is another disk on n2', { ...disks(disk({}), disk({ identity: 'b' })), chosen: () => 'shared' }],
  ['do not replace it, because other VMs on n2 may depend on it', withBase('another', disk({}))],
  ['--metadata', { own: report('n1', {}, { libvirt: domain({ attachments: ['checkpoint'] }) }) }],
  ['n2: no bridge', other({ problems: ['no bridge'] })],
  ['n2: libvirt has the domain vm1 there (running)', other({}, { libvirt: domain() })],
  ['n2: Kemari has run vm1 before', other({}, { durable: state(3, 'n2', 'clean') })],
  ['has snapshots', { own: report('n1', {}, { libvirt: domain({ attachments: ['snapshot'] }) }) }],
  ['the guest is paused', { own: report('n1', {}, { libvirt: domain({ state: 'paused' }) }) }],
  [`n2: ${KEY} differs`, { ...other({ files: { [KEY]: 'other' } }), import_options: ['--force'] }],
  ['only n2 has the sync key', own({ files: {} })],
  [`n1: ${CONFIG} exists with other contents`, own({ files: { ...PREPARED, [CONFIG]: 'edited' } })],
])('refuses: %s', (reason, changes) => {
  expect(plan(changes)).toMatchObject({ reasons: [expect.stringContaining(reason)] });
});

test('--force replaces the domain XML', () => {
  const changes = { ...other({ files: { ...PREPARED, [CONFIG]: 'edited' } }), import_options: ['--force'] };
  expect(accepted(changes).files).toEqual([{ node: 'n2', kind: 'copy', path: CONFIG, replaces: true }]);
});

test('a repeated command replaces the domain XML of its earlier run', () => {
  const files = { ...PREPARED, [CONFIG]: 'earlier' };
  const saved = { text: '', digest: 'saved', imports: ['earlier', 'config'] };
  expect(linesOf(accepted({ ...own({ files }), ...other({ files }), saved }).files)).toEqual([
    `n1: tail -n +2 ${SAVED} | kemari import - ${CONFIG} --force`,
    `n2: # receive a copy of ${CONFIG}`,
  ]);
});

test.each(['101', '-x'])('virsh gets the UUID of the domain %s', (name) => {
  expect(referenceTo({ name, uuid: VM.uuid })).toBe(VM.uuid);
});

test('a secret that differs is replaced by a new libvirt secret', () => {
  const secret = '/etc/kemari/secrets/key';
  const vm = { ...VM, disks: VM.disks.map((one) => ({ ...one, encryption: { secret } })) };
  const files = (digest: string) => ({ files: { ...PREPARED, [secret]: digest } });
  expect(plan({ vm, ...own(files('ours')), ...other(files('theirs')) })).toMatchObject({
    reasons: [expect.stringMatching(/secrets\/key differs.*virsh secret-define/)],
  });
});
