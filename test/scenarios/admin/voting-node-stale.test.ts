// A voting-only node gets Kemari and the replica while a spare node is in standby. The tests share one cluster.
import { readFile, rm, truncate } from 'node:fs/promises';
import { beforeAll, expect, test } from 'vitest';
import { AGENT } from '../../lab/kemari/install.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest } from '../protected-guest.js';
import {
  WAIT,
  awaitReason,
  createWithDisks,
  imageOf,
  shell,
  stamp,
  stamps,
  useCluster,
} from './boot-steps.js';

const STATE_DIR = '/var/lib/kemari/vm1';
const IMAGE_BYTES = 16 * 2 ** 20;

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ nodes: 3 });
  // A fenced node stays powered off.
  await shell(guest, 'n3', `mv ${AGENT} /root/agent; pcs property set stonith-action=off`);
});
useCluster(() => guest);

async function isRecordedOnSpare(): Promise<boolean> {
  return (await readFile(guest.lab.onDisk('n2', `${STATE_DIR}/voting-nodes.json`), 'utf8')).includes('"n3"');
}

test('a voting-only node gets the replica while the secondary is in standby', async () => {
  await createWithDisks(guest, { n1: 'old' }, { disk_mode: 'replicated' }, { 'clone-max': '2' });
  expect(await guest.protected()).toBe('n1');
  await waitFor('n2 to record n3 as voting-only', isRecordedOnSpare, WAIT);
  await shell(guest, 'n1', 'pcs node standby n2 --wait');
  await shell(guest, 'n3', `mv /root/agent ${AGENT}; pcs resource refresh vm1`);
  await guest.protected();
  await shell(guest, 'n1', 'pcs node unstandby n2; crm_resource --wait');
  expect(await guest.secondary()).toBe('n3');
});

test('the spare waits for that node if the primary has lost its disk and its state', async () => {
  const { lab } = guest;
  // A fencing constraint would forbid the boot by itself.
  await waitFor('the fencing constraint to end', async () => (await guest.claim('n2')) === undefined, WAIT);
  // The stamp stands for a confirmed write that the spare lacks.
  await Promise.all(['n1', 'n3'].map((node) => stamp(guest, node, 'new')));
  await Promise.all(lab.nodes.map((node) => shell(guest, node, 'sync')));
  await Promise.all(lab.nodes.map((node) => lab.power.off(node)));
  expect(await isRecordedOnSpare()).toBe(true);
  await rm(lab.onDisk('n1', STATE_DIR), { recursive: true });
  await truncate(lab.onDisk('n1', imageOf(guest)), 0);
  await truncate(lab.onDisk('n1', imageOf(guest)), IMAGE_BYTES);

  await Promise.all(['n1', 'n2'].map((node) => lab.power.on(node)));
  const readAdvice = async () => {
    const advice = await awaitReason(guest, 'n2', 'n3 has not reported its state');
    expect(advice.reason).not.toContain('n1 and n3');
    return advice;
  };
  const { next_step } = await waitFor('n2 to wait for n3 alone', readAdvice, WAIT);
  expect(next_step).toContain('start n3');
  expect(await guest.coldBoots()).toBe(1);

  await lab.power.on('n3');
  expect(await guest.protected()).toBe('n3');
  expect(await guest.coldBoots()).toBe(2);
  expect((await stamps(guest))[2]).toBe('new');
});
