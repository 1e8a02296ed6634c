// Tests failed reads of a replicated disk. Each host serves its copy through a local nbdkit with error injection.
import { beforeAll, expect, test } from 'vitest';
import { ask } from '../../lab/kemari/guest-shell.js';
import { COUNTER_PORT } from '../../lab/traffic/traffic.js';
import { WriteVerifier, VERIFIER_DISK_SIZE } from '../../lab/traffic/write-verifier.js';
import { ProtectedGuest } from '../protected-guest.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { installRemoteShell, verifyFrom } from '../operations/remote-shell.js';

const PORT = 10_809;
const IMAGE = '/var/lib/vm1.img';
/** Reads fail while this file exists. */
const READS_FAIL = '/run/reads-fail';
const POLL = { timeout: 60_000, interval: 500 };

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

test('a read error of the secondary causes a resync and a hazard, and the guest keeps its connection', async () => {
  const primary = await guest.primary();
  const secondary = guest.other(primary);
  const status = () => guest.lab.exec(primary, ['kemari', 'status', '--check']);
  await installRemoteShell(guest);
  const traffic = await startTraffic(guest);
  const { generation } = await guest.engine(primary);
  await run(secondary, `touch ${READS_FAIL}`);
  expect((await verifyFrom(guest, primary)).exit_code).toBe(1);
  await run(secondary, `rm ${READS_FAIL}`);

  await expect.poll(() => guest.engine(primary), POLL).toMatchObject({ generation: generation + 1 });
  expect(await guest.protected()).toBe(primary);
  await expect.poll(async () => (await status()).stdout, POLL).toContain(`failed or stalled on ${secondary}`);
  expect((await status()).exit_code).toBe(1);
  expect(await run(secondary, 'kemari metrics')).toMatch(/^kemari_replica_read_errors_total\S* [1-9]/m);

  expect((await verifyFrom(guest, primary)).exit_code).toBe(0);
  expect(await run(secondary, `kemari verify ${guest.resource} --clear`)).toContain('read error');
  await expect.poll(async () => (await status()).exit_code, POLL).toBe(0);
  await traffic.answered(50);
});

test('in maintenance mode, the guest receives the error and keeps running', async () => {
  const primary = await guest.primary();
  const { qemu_pid } = await guest.engine(primary);
  await run(primary, 'pcs property set maintenance-mode=true');
  expect((await countWithErrors(primary)).counted).toBe(-1);
  expect(await guest.engine(primary)).toMatchObject({ qemu_pid, state: 'protected' });
  await run(primary, 'pcs property set maintenance-mode=false');
});
