import { expect, test } from 'vitest';
import { examineHost, type HostEvidence } from '../../src/doctor/examine-host.js';

const link = {
  peer: 'n2',
  address: '10.0.0.2',
  mtu: 9000,
  round_trip_ms: 0.1,
  carries_mtu: true,
  has_ping: true,
};
const vm = {
  id: 'vm1',
  is_running: true,
  config_error: undefined,
  memory_mib: 4096,
  bridges: ['br0'],
  reports_panic: true,
};
const good: HostEvidence = {
  node: 'n1',
  kvm_problem: null,
  trackers: [{ name: 'pagemap-scan', reason: null }],
  kernel: '6.12.0',
  available_mib: 2048,
  bridges: ['br0'],
  keys: new Map([['/etc/kemari/sync.key', null]]),
  links: [link],
  vms: [vm],
};

/** The findings that ask the operator to do something. */
const remarks = (change: Partial<HostEvidence>) =>
  examineHost({ ...good, ...change })
    .filter(({ remedy }) => remedy !== undefined)
    .map(({ about, verdict, note }) => [about, note ? `${verdict} note` : verdict]);

test('a well-equipped host passes every check', () => {
  expect(examineHost(good).map(({ verdict }) => verdict)).toEqual(Array(6).fill('good'));
  expect(remarks({})).toEqual([]);
  expect(remarks({ trackers: [], kernel: '6.1.0-50' })).toEqual([]);
});

test.each([
  [null, 'the sync link uses SMC-R'],
  ['no device', 'the sync link uses TCP: no device'],
])('with rdma=true, doctor says what carries the sync link (reason: %s)', (reason, says) => {
  expect(examineHost({ ...good, rdma: [{ id: 'vm1', reason }] })).toContainEqual(
    expect.objectContaining({ about: 'RDMA of vm1 on n1', says }),
  );
});

test.each<[Partial<HostEvidence>, string, string]>([
  [{ kvm_problem: 'no vmx' }, 'KVM on n1', 'good note'],
  [{ trackers: [{ name: 'compare', reason: 'old kernel' }] }, 'tracker on n1', 'good note'],
  [{ trackers: [], kernel: '5.15.0-9' }, 'tracker on n1', 'good note'],
  [{ available_mib: 100 }, 'memory on n1', 'good note'],
  [{ vms: [{ ...vm, is_running: false }] }, 'memory on n1', 'bad'],
  [{ vms: [1, 2].map(() => ({ ...vm, peak_mib: 1100 })) }, 'memory on n1', 'good note'],
  [
    {
      numa_nodes: [0, 1].map((id) => ({ id, cpus: [id], memory_mib: 8192 })),
      vms: [{ ...vm, placement: { id: 'vm1', config: '/vm1.xml', memory_mib: 4096, vcpus: 1 } }],
    },
    'NUMA placement of vm1 on n1',
    'good note',
  ],
  [{ bridges: ['br1'] }, 'bridges on n1', 'bad'],
  [{ vms: [{ ...vm, port_problems: ['nft is missing'] }] }, 'bridges on n1', 'bad'],
  [{ keys: new Map([['/k', 'the sync key /k does not exist']]) }, 'sync key on n1', 'bad'],
  [{ links: [{ ...link, mtu: undefined }] }, 'sync link to n2', 'bad'],
  [{ links: [{ ...link, carries_mtu: false }] }, 'sync link to n2', 'weak'],
  [{ links: [{ ...link, only_interface: 'eth2' }] }, 'sync link to n2', 'good note'],
  [{ links: [{ ...link, round_trip_ms: 8 }] }, 'sync link to n2', 'good note'],
  [{ links: [{ ...link, round_trip_ms: undefined, carries_mtu: false }] }, 'sync link to n2', 'good note'],
  [{ rdma: [{ id: 'vm1', reason: 'no device' }] }, 'RDMA of vm1 on n1', 'good note'],
  [{ vms: [{ ...vm, reports_panic: false }] }, 'domain of vm1 on n1', 'good note'],
  [{ vms: [{ ...vm, has_host_cpu: true }] }, 'CPU of vm1 on n1', 'good note'],
  [{ vms: [{ ...vm, is_unbootable: true }] }, 'domain of vm1 on n1', 'bad'],
  [{ vms: [{ ...vm, tpm: { problem: 'no swtpm' } }] }, 'TPM of vm1 on n1', 'bad'],
  [{ vms: [{ ...vm, tpm: { problem: null, apparmor_remedy: 'add rules' } }] }, 'TPM of vm1 on n1', 'bad'],
  [{ vms: [{ ...vm, config_error: 'no file' }] }, 'domain of vm1 on n1', 'bad'],
])('%o is reported', (change, about, verdict) => {
  expect(remarks(change)).toEqual([[about, verdict]]);
});

test.each([
  [false, false, 'weak', /^virsh undefine --keep-nvram 'my db'$/],
  [true, false, 'bad', /^virsh undefine/],
  [false, true, 'weak', /^copy .* to \/etc\/kemari\/vm1.xml .* virsh undefine/],
])(
  'a libvirt definition (autostart: %s, used as config: %s) is %s',
  (autostarts, is_config, verdict, remedy) => {
    const libvirt = { name: 'my db', file: '/etc/libvirt/qemu/my db.xml', autostarts, is_config };
    const finding = examineHost({ ...good, vms: [{ ...vm, libvirt }] }).at(-1);
    expect(finding).toMatchObject({ about: 'libvirt definition of vm1 on n1', verdict });
    expect(finding?.remedy).toMatch(remedy);
  },
);
