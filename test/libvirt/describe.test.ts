import { expect, test } from 'vitest';
import { attributeAt, find, parseXml } from '../../src/common/xml.js';
import { matchesFilter, requireLocal, type Domain } from '../../src/libvirt/domain.js';
import { listChanges } from '../../src/libvirt/events.js';
import { isSameHost, managedVm } from '../../src/libvirt/node/cluster-control.js';
import { describeDomain } from '../../src/libvirt/node/describe.js';
import { parseInterfaceUsage } from '../../src/libvirt/node/proc.js';
import type { ClusterStatus } from '../../src/pacemaker/cluster-status.js';
import { DOMAIN, domainWith, GUEST, VM, XML } from './fixture.js';

const nowhere = { ...VM.protection, primary: null };
const ELSEWHERE = domainWith({ protection: { ...VM.protection, primary: 'n2' } }, null);
const OFF = domainWith({ is_enabled: false, protection: { ...nowhere, state: 'stopped' } }, null);
const DOWN = domainWith({ protection: { ...nowhere, state: 'down' } }, null);
const withoutPrimary = (statuses: string[], state: 'down' | 'unknown' = 'down') => {
  const nodes = statuses.map((status, at) => ({ node: `n${at}`, role: null, status, last_failure: null }));
  return domainWith({ protection: { ...nowhere, state, nodes } }, null);
};
const WAITING = withoutPrimary(['outdated', 'handed over']);
const STOPPING = domainWith({ is_enabled: false, is_stopping: true }, null);
const SOLO = domainWith({
  protection: { ...VM.protection, state: 'unprotected', reason: 'n2 is <offline>' },
});

test('the live XML has the running hardware, the VNC port and the TAP device', () => {
  expect(DOMAIN.xml).toMatch(/^<domain type='kvm' id='4242'>/);
  for (const part of [
    "<memory unit='KiB'>524288</memory>",
    '<vcpu>2</vcpu>',
    "machine='pc-i440fx-7.2'",
    "<target dev='kvm1'/>",
    "<graphics type='vnc' port='5903' autoport='yes' listen='127.0.0.1' passwd=''>",
  ])
    expect(DOMAIN.xml).toContain(part);
});

test('an edit of the file shows only in the inactive XML', () => {
  const { xml, inactive_xml } = domainWith({ xml: XML.replace('vm1.img', 'new.img') });
  expect(xml).toContain('vm1.img');
  expect(inactive_xml).toContain('new.img');
  expect(inactive_xml).toContain("<memory unit='KiB'>1048576</memory>");
  expect(inactive_xml).not.toContain('kvm1');
});

test('a changed medium shows in both XMLs, until the file names another one', () => {
  const changed_media = { hdc: { replaces: '', medium: '/srv/new.iso' } };
  const { drives, inactive_xml } = domainWith({ changed_media }, { media: { hdc: '/srv/new.iso' } });
  expect(drives).toContainEqual({ name: 'hdc', path: '/srv/new.iso' });
  expect(inactive_xml).toContain("<source file='/srv/new.iso'/>");
  const xml = XML.replace("<target dev='hdc'", "<source file='/srv/edited.iso'/>$&");
  const edited = domainWith({ xml, changed_media }, { xml, media: { hdc: null } });
  expect(edited.xml).not.toContain('.iso');
  expect(edited.inactive_xml).toContain('edited.iso');
});

test('no XML reveals a password', () => {
  for (const { xml, inactive_xml } of [DOMAIN, OFF])
    expect(xml + inactive_xml).not.toMatch(/secret|passwd='[^']/);
});

test('a dump closes a display that has a password, and no other', () => {
  const passwordsOf = ({ xml, inactive_xml }: Domain) =>
    [xml, inactive_xml].map((text) => attributeAt(parseXml(text), 'devices/graphics', 'passwd'));
  for (const domain of [DOMAIN, OFF]) expect(passwordsOf(domain)).toEqual(['', '']);
  const xml = XML.replace(" passwd='current-secret'", '');
  expect(passwordsOf(domainWith({ xml }, { xml }))).toEqual([undefined, undefined]);
});

test('text stays text', () => {
  const texts = `<title>a="b" &amp; 'c'</title><metadata><x><![CDATA[<!-- a="b"]]></x><y z="it's &gt; 1"/></metadata>`;
  const root = parseXml(domainWith({ xml: XML.replace('<memory', `${texts}<memory`) }, null).xml);
  expect(find(root, 'title')?.text).toContain(`a="b" & 'c' (`);
  expect(find(root, 'metadata/x')?.text).toBe('<!-- a="b"');
  expect(attributeAt(root, 'metadata/y', 'z')).toBe("it's > 1");
  expect(find(parseXml(SOLO.xml), 'description')?.text).toContain('Reason: n2 is <offline>');
});

test('the title says whether the VM is protected, and where it runs', () => {
  expect([DOMAIN, SOLO, ELSEWHERE, OFF, DOWN, WAITING, STOPPING].map(({ title }) => title)).toEqual([
    'web (protected)',
    'web (NOT protected)',
    'web (protected, runs on n2)',
    'web (stopped)',
    'web (NOT protected: down)',
    'web (NOT protected: waits for a promotion)',
    'web (stopping)',
  ]);
  expect(() => requireLocal(ELSEWHERE)).toThrow('it runs on n2');
  expect(() => requireLocal(WAITING)).toThrow('see kemari status');
});

test.each([
  ['a switchover with role reversal', ['in sync, checking', 'handed over'], 'elsewhere'],
  ['a switchover without role reversal', ['outdated', 'handed over'], 'elsewhere'],
  ['a switchover that the target has not yet reported', ['outdated', 'in sync'], 'elsewhere'],
  ['a switchover beside a failed instance', ['outdated', 'handed over', 'lost'], 'elsewhere'],
  ['a crash of QEMU', ['lost', 'in sync'], 'down'],
  ['a guest that has powered off', ['powered off', 'in sync'], 'down'],
  ['the loss of the last copy', ['offline', 'receiving 50%'], 'down'],
])('the state without a primary: %s', (_, statuses, state) => {
  expect(withoutPrimary(statuses).state).toBe(state);
});

test('a replica does not make the domain active before the fencing', () => {
  expect(withoutPrimary(['unclean', 'in sync'], 'unknown').state).toBe('down');
});

test('a connected replica makes the domain active while Pacemaker does not answer', () => {
  const domain = domainWith({ protection: { ...nowhere, state: 'unknown' }, has_live_replica: true }, null);
  expect(domain).toMatchObject({
    state: 'elsewhere',
    title: 'web (NOT protected: unknown, runs on another node)',
  });
});

test('a domain is active until the whole resource has stopped', () => {
  const [ACTIVE, RUNNING] = [0x1, 0x10];
  const all = [DOMAIN, STOPPING, ELSEWHERE, OFF];
  expect(all.filter((one) => matchesFilter(one, ACTIVE))).toEqual([DOMAIN, STOPPING, ELSEWHERE]);
  expect(all.filter((one) => matchesFilter(one, RUNNING))).toEqual([DOMAIN]);
});

test('a running guest needs no file, and a duplicate name gives way to the resource name', () => {
  for (const xml of [undefined, '<domain', '<domain/>']) {
    expect(describeDomain({ ...VM, xml }, undefined, [])).toBeUndefined();
    expect(describeDomain({ ...VM, xml }, GUEST, ['web'])?.name).toBe('vm1');
  }
});

test.each([
  ['no change', DOMAIN, DOMAIN, []],
  ['a boot', OFF, DOMAIN, ['booted', 'title', 'description']],
  ['a failover', ELSEWHERE, domainWith({}, { state: 'arrived' }), ['arrived', 'title', 'description']],
  ['a switchover', DOMAIN, ELSEWHERE, ['elsewhere', 'title', 'description']],
  [
    'a switchover before its new primary has reported',
    DOMAIN,
    WAITING,
    ['elsewhere', 'title', 'description'],
  ],
  ['two switchovers', DOMAIN, domainWith({}, { state: 'arrived', qemu_pid: 7 }), ['elsewhere', 'arrived']],
  ['the loss of the replica', DOMAIN, SOLO, ['title', 'description']],
  ['a shutdown request', DOMAIN, STOPPING, ['stopping', 'title', 'description']],
  ['the end of a shutdown', STOPPING, OFF, ['off', 'title', 'description']],
  ['a panic', DOMAIN, domainWith({}, { state: 'panicked' }), ['panicked']],
  ['a reset after a panic', domainWith({}, { state: 'panicked' }), DOMAIN, ['resumed']],
  ['a late VNC listener', domainWith({}, { vnc: undefined }), DOMAIN, ['updated']],
  ['an edit', DOMAIN, domainWith({ xml: XML.replace('br0', 'br1') }), ['updated']],
  ['a new resource', undefined, DOMAIN, ['added', 'booted']],
  ['a deleted resource', OFF, undefined, ['removed']],
])('the events of %s', (_, before, after, events) => {
  const changes = listChanges(before ? [before] : [], after ? [after] : []);
  expect(changes.map(([, change]) => change)).toEqual(events);
});

test("a TAP device's counters are reversed", () => {
  const table =
    ' face |bytes\n  kvm1: 1 2 3 4 0 0 0 0 5 6 7 8 0 0 0 0\n kvm10:9 9 9 9 0 0 0 0 9 9 9 9 0 0 0 0\n';
  const usage = (is_tap: boolean) => parseInterfaceUsage(table, [{ name: 'kvm1', is_tap }]).get('kvm1');
  expect(usage(true)).toEqual({ received: [5, 6, 7, 8], sent: [1, 2, 3, 4] });
  expect(usage(false)).toEqual({ received: [1, 2, 3, 4], sent: [5, 6, 7, 8] });
});

test('a migration target may have or lack its domain', () => {
  const hosts = ['n2', 'N2.example.net', 'n20', 'n'];
  expect(hosts.map((host) => isSameHost(host, 'n2'))).toEqual([true, true, false, false]);
});

test.each(['n1', 'n2'])('a change is refused while %s is in maintenance', (held) => {
  const names = ['n1', 'n2'];
  const healthy = { online: true, unclean: false, pending: false, standby: false };
  const instance = { resource: 'vm1', role: 'Unpromoted', failed: false, pending: undefined };
  const status = (maintained?: string): ClusterStatus => ({
    ...{ quorate: true, dc: 'n1', failures: [], attributes: [], bans: [] },
    nodes: names.map((name) => ({ ...healthy, name, maintenance: name === maintained })),
    vms: [{ id: 'vm1', clone: 'vm1-clone', disabled: false, managed: true }],
    instances: names.map((node) => ({ ...instance, node, managed: node !== maintained })),
  });
  expect(managedVm(status(), 'vm1').clone).toBe('vm1-clone');
  expect(() => managedVm(status(held), 'vm1')).toThrow(`pcs node unmaintenance ${held}`);
});

test('a Xen domain keeps its type', () => {
  const xml = XML.replace("type='kvm'", "type='xen'");
  expect(DOMAIN.is_xen).toBe(false);
  expect(domainWith({ xml }, { xml })).toMatchObject({
    is_xen: true,
    xml: expect.stringMatching(/^<domain type='xen' id='4242'>/) as string,
  });
});
