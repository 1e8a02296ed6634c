import { expect, test } from 'vitest';
import { parseXml } from '../../../src/common/xml.js';
import { leadingDrive, requiredDrive } from '../../../src/config/boot-medium.js';
import { describeMissingMedium, missingMedia } from '../../../src/monitoring/missing-media.js';
import { disabledPredecessors } from '../../../src/monitoring/read-hazards.js';
import { isNeverProbed } from '../../../src/pacemaker/missing-agent.js';
import { parseNodeState, type NodeStates } from '../../../src/state/attribute.js';
import { initialState } from '../../../src/state/durable-state.js';
import type { DriveReport } from '../../../src/state/media-attribute.js';
import { drivesToEmpty } from '../../../src/supervisor/boot/media-watch.js';
import { peerHazard } from '../../../src/supervisor/boot/next-boot.js';
import { excludesSilentNodes } from '../../../src/supervisor/boot/voting-watch.js';

/** The states of n2, n3 and so on. An empty text is a silent node. */
const peers = (...texts: string[]): NodeStates =>
  new Map(texts.map((text, index) => [`n${index + 2}`, parseNodeState(text)]));

test.for([
  ['a pair', '4:n1:protected:primary', ['4:n1:protected:replica', ''], true],
  ['a pair, seen from the replica', '4:n2:protected:replica', ['4:n2:protected:primary', ''], true],
  ['a new VM on two nodes', '0:-:unknown:secondary', ['0:-:blank:stopped', ''], true],
  ['a new VM on one node', '0:-:blank:secondary', ['', ''], false],
  ['a new node of an old VM', '0:-:blank:secondary', ['4:n2:protected:secondary', ''], false],
  ['a primary whose replica is elsewhere', '4:n1:protected:primary', ['3:n1:outdated:secondary', ''], false],
  ['the last pair after a restart', '4:n1:protected:secondary', ['4:n1:protected:secondary', ''], true],
  ['two owners of one generation', '4:n1:protected:secondary', ['4:n2:outdated:secondary', ''], false],
  ['two replicas of the silent node', '4:n3:protected:secondary', ['4:n3:outdated:secondary', ''], false],
] as const)('whether %s excludes a silent node', ([, own, others, expected]) => {
  const state = parseNodeState(own);
  expect.assert(state);
  expect(excludesSilentNodes('n1', state, peers(...others))).toBe(expected);
});

test.for([
  ['rsc="vm1-clone" node="n3" resource-discovery="never"', true],
  ['rsc="vm1-clone" node="n2" resource-discovery="never"', false],
  ['rsc="other" node="n3" resource-discovery="never"', false],
  ['rsc="vm1-clone" node="n3"', false],
  ['rsc-pattern="^vm" resource-discovery="never"', true],
  ['rsc-pattern="!^vm" resource-discovery="never"', false],
  ['rsc="vm1-clone" node="n1" resource-discovery="exclusive"', true],
  ['rsc="vm1-clone" node="n3" resource-discovery="exclusive"', false],
] as const)('whether the constraint %s keeps probes from n3', ([attributes, expected]) => {
  const cib = parseXml(`<constraints><rsc_location id="a" ${attributes}/></constraints>`);
  expect(isNeverProbed(cib, ['vm1', 'vm1-clone'], 'n3')).toBe(expected);
});

test('a peer is a hazard if the rules of a cold boot would wait for it', () => {
  const durable = { ...initialState(''), generation: 4, owner: 'n1', sync: 'protected' } as const;
  const hazard = (third: string) =>
    peerHazard({ me: 'n1', durable, peer_disks: peers('4:n1:protected:replica', third) }, 'vm1');
  expect(hazard('2:n1:outdated:stopped')).toBeUndefined();
  expect(hazard('')?.cause).toEqual({ code: 'peer-unreported', node: 'n3' });
  expect(hazard('9:n3:clean:stopped')?.reason).toContain('n3 has newer state');
});

test('a disabled VM in boot_after is a hazard', () => {
  const parameter =
    '<instance_attributes id="a"><nvpair id="b" name="boot_after" value="db,dns"/></instance_attributes>';
  const primitive = `<primitive id="vm1" class="ocf" provider="kemari" type="vm">${parameter}</primitive>`;
  const vm = (id: string, disabled: boolean) => ({ id, clone: `${id}-clone`, disabled, managed: true });
  const vms = [vm('db', true), vm('dns', false), vm('other', true)];
  expect(
    disabledPredecessors(parseXml(`<cib><resources>${primitive}</resources></cib>`), { vms }, 'vm1'),
  ).toEqual([
    {
      reason: 'boot_after names db, which is disabled: the guest cannot boot',
      next_step: 'run pcs resource enable db-clone, or remove db from boot_after',
    },
  ]);
});

test('a guest needs a CD-ROM image only if it has nothing else to boot from', () => {
  const cdroms = [
    { medium: '/seed.iso', boot_order: undefined },
    { medium: undefined, boot_order: 1 },
    { medium: '/live.iso', boot_order: 2 },
  ];
  const needed = (kernel: string | undefined, boot_order: number | undefined) =>
    requiredDrive({ kernel, disks: [{ boot_order }], cdroms })?.medium;
  expect(needed(undefined, undefined)).toBe('/live.iso');
  expect(needed(undefined, 3)).toBeUndefined();
  expect(needed('/vmlinuz', undefined)).toBeUndefined();
});

test('a guest may run from a loaded drive that precedes its disks', () => {
  const leading = (boot_order: number | null, loaded: string[], kernel: string | null = null) => {
    const cdroms = [
      { name: 'hdb', properties: {} },
      { name: 'hdc', properties: { bootindex: '2' } },
    ];
    return leadingDrive({ kernel, disks: [{ boot_order }], cdroms } as never, loaded);
  };
  expect([leading(3, ['hdb', 'hdc']), leading(null, ['hdc'])]).toEqual(['hdc', 'hdc']);
  const others = [leading(1, ['hdc']), leading(3, ['hdb']), leading(3, ['hdc'], '/vmlinuz')];
  expect(others).toEqual([undefined, undefined, undefined]);
});

const loaded: DriveReport = { name: 'hdc', medium: '/a.iso', is_changed: false };
const lacking = (missing: string): DriveReport[] => [{ ...loaded, medium: null, missing }];

test('the primary empties a drive only if every other instance lacks its image', () => {
  expect(drivesToEmpty([loaded], [lacking('/elsewhere/a.iso')])).toEqual([loaded]);
  expect(drivesToEmpty([loaded], [lacking('/a.iso'), [loaded]])).toEqual([]);
  expect(drivesToEmpty([loaded], [undefined])).toEqual([]);
  expect(drivesToEmpty([loaded], [])).toEqual([]);
  // The report predates kemari media.
  expect(drivesToEmpty([{ ...loaded, medium: '/b.iso', is_changed: true }], [lacking('/a.iso')])).toEqual([]);
});

test('status tells whether the guest still has a missing image', () => {
  const lines = (primary: DriveReport[]) => {
    const values = new Map([
      ['n2', JSON.stringify(lacking('/a.iso'))],
      ['n1', JSON.stringify(primary)],
    ]);
    return missingMedia(values, 'n1').map(describeMissingMedium);
  };
  expect(lines(lacking('/a.iso'))).toEqual(['hdc is empty, because /a.iso is missing on n1 and n2']);
  expect(lines([loaded])).toEqual([expect.stringMatching(/^\/a.iso is missing on n2; hdc becomes empty if/)]);
});
