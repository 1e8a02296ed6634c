// Follows "Damaged state.json" and "Bad fencing constraint" in docs/troubleshooting.md. The tests share one VM.
import { randomUUID } from 'node:crypto';
import { beforeAll, expect, test } from 'vitest';
import { formatConstraint } from '../../../src/pacemaker/fencing-constraint.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest } from '../protected-guest.js';
import {
  WAIT,
  awaitReason,
  awaitService,
  coldBoots,
  createWithDisks,
  follow,
  shell,
  stamps,
  useCluster,
} from './boot-steps.js';

const STATE = '/var/lib/kemari/vm1/state.json';
const REPAIR_STATE = `mv ${STATE} ${STATE}.damaged; pcs resource cleanup vm1`;

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  await createWithDisks(guest, { n1: 'data' }, { disk_mode: 'replicated' });
});
useCluster(() => guest);

async function awaitConstraintRemoval(): Promise<string> {
  const primary = await guest.protected();
  await waitFor('constraint removal', async () => (await guest.claim(primary)) === undefined, WAIT);
  return primary;
}

test('a secondary with a damaged state.json gets a new replica', async () => {
  const primary = await guest.protected();
  const secondary = guest.other(primary);
  await shell(guest, secondary, `pcs node standby --wait; echo '{' >${STATE}; pcs node unstandby`);
  await awaitReason(guest, primary, 'Damaged state.json');
  await shell(guest, secondary, REPAIR_STATE);
  expect(await guest.protected()).toBe(primary);
  expect(await coldBoots(guest)).toBe(1);
});

test('a guest that a malformed constraint has frozen continues after its removal', async () => {
  const primary = await awaitConstraintRemoval();
  await guest.forbidSolo(primary);
  await guest.lab.power.cut(guest.other(primary), 'sync');
  const explain = async () =>
    (await guest.lab.exec(primary, ['kemari', 'fence-peer', 'vm1', '--dry-run'])).stdout;
  await waitFor('the refusal', async () => (await explain()).includes('Bad fencing constraint'), WAIT);
  await shell(guest, primary, 'pcs constraint remove kemari-claim-vm1');
  await guest.state(primary, ['solo']);
  await guest.lab.power.uncut(guest.other(primary), 'sync');
  expect(await guest.protected()).toBe(primary);
  expect(await coldBoots(guest)).toBe(1);
});

test('a guest that a wrong constraint bans boots after its removal', async () => {
  const node = await awaitConstraintRemoval();
  await awaitService(guest);
  await shell(guest, node, 'pcs resource disable vm1-clone --wait');
  const wrong = formatConstraint('vm1', 'vm1-clone', {
    owner: 'gone',
    generation: 99,
    engine_id: randomUUID(),
  });
  await guest.lab
    .node(node)
    .run(['cibadmin', '--modify', '--allow-create', '--scope', 'constraints', '--xml-text', wrong]);
  await shell(guest, node, 'pcs resource enable vm1-clone');
  await guest.state(node, ['empty']);
  await guest.lab.settled(WAIT.timeout_ms);
  const { stdout } = await guest.lab.exec(node, ['kemari', 'fence-peer', 'vm1', '--dry-run']);
  expect(stdout).toContain('fencing constraint: gone, generation 99');
  expect(await coldBoots(guest)).toBe(1);
  await shell(guest, node, 'pcs constraint remove kemari-claim-vm1; pcs resource cleanup vm1');
  await guest.protected();
});

test('a stopped guest whose last node has a damaged state.json boots there after force-boot', async () => {
  const last = await guest.protected();
  const other = guest.other(last);
  await awaitService(guest);
  await shell(guest, last, `pcs node standby ${other} --wait; pcs resource disable vm1-clone --wait`);
  await shell(guest, last, `: >${STATE}; pcs node unstandby ${other}; pcs resource enable vm1-clone`);
  const { reason } = await awaitReason(guest, other, `${last} has not reported its state`);
  expect(reason).toContain(`failed on ${last}`);
  await shell(guest, last, REPAIR_STATE);
  const { next_step } = await awaitReason(guest, last, `${last} has disk data but no state.json`);
  expect(next_step).toContain('kemari force-boot vm1');
  await guest.lab.settled(WAIT.timeout_ms);
  await shell(guest, last, 'kemari force-boot vm1');
  await guest.promotedOn(last);
  await follow(
    guest,
    await awaitReason(guest, last, `${other} keeps its disks, because they may have writes`),
  );
  expect(await guest.protected()).toBe(last);
  expect(await stamps(guest)).toEqual(['data', 'data']);
});
