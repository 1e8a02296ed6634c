// Tests failed reads of a replicated disk. Each host serves its copy through a local nbdkit with error injection.
import { beforeAll, expect, test } from 'vitest';
import { ask } from '../../lab/kemari/guest-shell.js';
import { COUNTER_PORT } from '../../lab/traffic/traffic.js';
import { WriteVerifier, VERIFIER_DISK_SIZE } from '../../lab/traffic/write-verifier.js';
import { ProtectedGuest } from '../protected-guest.js';
import { useProtectedGuest } from '../hooks.js';

const PORT = 10_809;
const IMAGE = '/var/lib/vm1.img';
/** Reads fail while this file exists. */
const READS_FAIL = '/run/reads-fail';

let guest: ProtectedGuest;
const run = (node: string, line: string) => guest.lab.node(node).run(['bash', '-c', line]);

beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  const errors = `error-pread-rate=100% error-pread-file=${READS_FAIL}`;
  for (const node of guest.lab.nodes) {
    await run(node, `truncate -s ${VERIFIER_DISK_SIZE} ${IMAGE}`);
    await run(node, `nbdkit --ipaddr 127.0.0.1 --port ${PORT} --filter=error file ${IMAGE} ${errors}`);
  }
  await guest.create({ disk: { source: PORT } }, { disk_mode: 'replicated' });
});
useProtectedGuest(() => guest);

/** Lets the guest count its entries while reads fail on `node`. */
async function countWithErrors(node: string): Promise<{ written: number; counted: number }> {
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(20);
  await verifier.close();
  await run(node, `touch ${READS_FAIL}`);
  const reply = await ask(guest.lab, COUNTER_PORT, 'noted');
  await run(node, `rm ${READS_FAIL}`);
  return { written: verifier.entries, counted: Number(/-?\d+/.exec(reply)?.[0]) };
}

test('the guest repeats a failed read on the other copy', async () => {
  const primary = await guest.primary();
  const { written, counted } = await countWithErrors(primary);
  expect(counted).toBe(written);
  expect(await guest.protected()).toBe(guest.other(primary));
});

test('in maintenance mode, the guest receives the error and keeps running', async () => {
  const primary = await guest.primary();
  const { qemu_pid } = await guest.engine(primary);
  await run(primary, 'pcs property set maintenance-mode=true');
  expect((await countWithErrors(primary)).counted).toBe(-1);
  expect(await guest.engine(primary)).toMatchObject({ qemu_pid, state: 'protected' });
  await run(primary, 'pcs property set maintenance-mode=false');
});
