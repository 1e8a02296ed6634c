// Tests shared storage failures. Each host accesses the image through a local nbdkit with a read cache and error
// injection.
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeAll, expect, test } from 'vitest';
import { WriteVerifier, VERIFIER_DISK_SIZE } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest } from '../protected-guest.js';
import { useProtectedGuest } from '../hooks.js';

const WAIT = { timeout_ms: 90_000 };
const PORT = 10_809;
const STORE = '/srv/vm1.img';
/** Reads or writes fail while the corresponding file exists. */
const [READS_FAIL, WRITES_FAIL] = ['/run/reads-fail', '/run/writes-fail'];

/** Exceeds the monitor timeout. */
const HANGS_MS = 30_000;
/** Covers the promote timeout. */
const PROMOTION_MS = 60_000;
/** Exceeds the disk I/O timeout of a protected guest. */
const PAST_IO_TIMEOUT_MS = 70_000;

let guest: ProtectedGuest;
const runCommand = (node: string, line: string) => guest.lab.node(node).run(['bash', '-c', line]);

/** Starts or restarts nbdkit, which empties its cache. */
async function serve(node: string, port = PORT): Promise<void> {
  const filters = '--filter=error --filter=cache';
  const failures = `error-pread-rate=100% error-pread-file=${READS_FAIL} error-pwrite=ENOSPC error-pwrite-rate=100% error-pwrite-file=${WRITES_FAIL}`;
  await runCommand(
    node,
    `[ ! -e /run/nbdkit-${port}.pid ] || kill $(cat /run/nbdkit-${port}.pid); until nbdkit --ipaddr 127.0.0.1 --port ${port} --pidfile /run/nbdkit-${port}.pid ${filters} file ${STORE} cache-on-read=true cache=writethrough ${failures}; do sleep 0.1; done`,
  );
}

beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  const [first = ''] = guest.lab.nodes;
  await runCommand(first, `truncate -s ${VERIFIER_DISK_SIZE} ${STORE}`);
  for (const node of guest.lab.nodes) await serve(node);
  await guest.create({ disk: { source: PORT } }, { disk_mode: 'shared' });
});
useProtectedGuest(() => guest);

/** Checks that the guest fails over without losing a write. */
async function expectLosslessFailover(verifier: WriteVerifier, from: string): Promise<void> {
  await guest.promotedOn(guest.other(from), WAIT.timeout_ms);
  await verifier.waitForEntries(20);
  await verifier.close();
}

test('the secondary does not read shared storage before promotion', async () => {
  const primary = await guest.primary();
  const secondary = guest.other(primary);
  // A second nbdkit with the same settings serves as a control.
  await serve(secondary, PORT + 1);
  const readsZeroes = `qemu-io -r -f raw -c 'read -P 0 0 4k' nbd://127.0.0.1:${PORT + 1}`;
  await runCommand(secondary, readsZeroes);
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(200);
  // The control returns stale data. The guest would see the same if the secondary had read these blocks.
  await runCommand(secondary, readsZeroes);
  await guest.lab.power.crash(primary);
  await expectLosslessFailover(verifier, primary);
  await waitFor(`power on ${primary}`, () => guest.lab.power.isOn(primary), WAIT);
  await serve(primary);
});

test('a write-back error causes a failover and loses no writes', async () => {
  const primary = await guest.primary();
  await serve(guest.other(primary));
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(20);
  await runCommand(primary, `touch ${WRITES_FAIL}`);
  await expectLosslessFailover(verifier, primary);
  await runCommand(primary, `rm -f ${WRITES_FAIL}`);
});

test('an NBD server crash causes a failover and loses no writes', async () => {
  const primary = await guest.primary();
  await serve(guest.other(primary));
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(20);
  await runCommand(primary, `kill -KILL $(cat /run/nbdkit-${PORT}.pid); rm /run/nbdkit-${PORT}.pid`);
  await expectLosslessFailover(verifier, primary);
  await serve(primary);
});

test('simultaneous loss of storage and the replication link causes a failover', async () => {
  const primary = await guest.primary();
  await serve(guest.other(primary));
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(20);
  await guest.lab.power.cut(primary, 'sync');
  await runCommand(primary, `touch ${READS_FAIL} ${WRITES_FAIL}`);
  await expectLosslessFailover(verifier, primary);
  await runCommand(primary, `rm -f ${READS_FAIL} ${WRITES_FAIL}`);
  await guest.lab.power.uncut(primary, 'sync');
});

test('ENOSPC on both hosts delays the guest but loses no writes', async () => {
  await serve(guest.other(await guest.primary()));
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(20);
  for (const node of guest.lab.nodes) await runCommand(node, `touch ${WRITES_FAIL}`);
  await sleep(PROMOTION_MS);
  for (const node of guest.lab.nodes) await runCommand(node, `rm -f ${WRITES_FAIL}`);
  await guest.protected();
  await verifier.closeAfterOutage();
  const next = await WriteVerifier.open(guest.lab);
  await next.waitForEntries(20);
  await next.close();
});

test('a guest that has just lost its replica waits on ENOSPC and loses no writes', async () => {
  const primary = await guest.primary();
  const other = guest.other(primary);
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(20);
  await guest.lab.power.crash(other);
  await runCommand(primary, `touch ${WRITES_FAIL}`);
  // By then, fencing has allowed the primary to run unprotected.
  await waitFor(`power on ${other}`, () => guest.lab.power.isOn(other), WAIT);
  await waitFor('a disk I/O error', async () => (await guest.engine(primary)).disks_refuse, WAIT);
  await serve(other);
  await runCommand(primary, `rm -f ${WRITES_FAIL}`);
  await verifier.waitForEntries(20);
  await verifier.close();
  expect(await guest.protected()).toBe(primary);
});

test('a guest that is already unprotected waits on ENOSPC and loses no writes', async () => {
  const primary = await guest.primary();
  const other = guest.other(primary);
  await guest.lab.power.off(other);
  await guest.state(primary, ['solo']);
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(20);
  await runCommand(primary, `touch ${WRITES_FAIL}`);
  await waitFor(
    'the error in the status',
    async () =>
      (await guest.engine(primary)).last_error?.startsWith(
        'guest writes are waiting for free space on nbd://',
      ),
    WAIT,
  );
  await runCommand(primary, `rm -f ${WRITES_FAIL}`);
  await verifier.waitForEntries(20);
  await verifier.close();
  await guest.lab.power.on(other);
  await serve(other);
  expect(await guest.protected()).toBe(primary);
});

test('a temporary storage hang only delays the guest', async () => {
  const primary = await guest.primary();
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(20);
  await runCommand(primary, `kill -STOP $(cat /run/nbdkit-${PORT}.pid)`);
  await sleep(HANGS_MS);
  await runCommand(primary, `kill -CONT $(cat /run/nbdkit-${PORT}.pid)`);
  await verifier.waitForEntries(20);
  await verifier.close();
  expect(await guest.primary()).toBe(primary);
});

test('a permanent storage hang causes a failover and loses no writes', async () => {
  const primary = await guest.primary();
  await serve(guest.other(primary));
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(20);
  await runCommand(primary, `kill -STOP $(cat /run/nbdkit-${PORT}.pid)`);
  await guest.promotedOn(guest.other(primary), 240_000);
  // After a one-minute outage, TCP backoff can exceed the writer's timeout, so reconnect.
  await verifier.closeAfterOutage();
  const next = await WriteVerifier.open(guest.lab);
  await next.waitForEntries(20);
  await next.close();
  // The old host must be fenced, or its queued writes could overwrite those of the new primary.
  await waitFor(`power on ${primary}`, () => guest.lab.power.isOn(primary), WAIT);
  expect(await runCommand(primary, `ls /run`)).not.toContain('nbdkit');
  await serve(primary);
});

test('an unprotected guest survives a storage hang during the initial sync', async () => {
  const primary = await guest.primary();
  const other = guest.other(primary);
  await runCommand(primary, `pcs node standby ${other}`);
  await guest.state(primary, ['solo']);
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(20);
  await runCommand(primary, `kill -STOP $(cat /run/nbdkit-${PORT}.pid); pcs node unstandby ${other}`);
  await waitFor(
    'the hang to exceed the disk I/O timeout',
    async () => (await guest.engine(primary)).disks_wait_ms > PAST_IO_TIMEOUT_MS,
    { timeout_ms: 4 * PAST_IO_TIMEOUT_MS },
  );
  await runCommand(primary, `kill -CONT $(cat /run/nbdkit-${PORT}.pid)`);
  await guest.state(primary, ['protected']);
  await verifier.closeAfterOutage();
  const next = await WriteVerifier.open(guest.lab);
  await next.waitForEntries(20);
  await next.close();
  expect(await guest.primary()).toBe(primary);
});

test('a read error is reported to the guest and in the status', async () => {
  const primary = await guest.primary();
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(20);
  await verifier.close();
  await runCommand(primary, `touch ${READS_FAIL}`);
  await expect(WriteVerifier.open(guest.lab)).rejects.toThrow(/incomplete or unreadable: noted -1/);
  await waitFor(
    'the error in the status',
    async () =>
      (await guest.engine(primary)).last_error?.startsWith(
        'returned a read error on nbd://127.0.0.1:10809/ to the guest',
      ),
    WAIT,
  );
  await runCommand(primary, `rm ${READS_FAIL}`);
  expect(await guest.primary()).toBe(primary);
  await (await WriteVerifier.open(guest.lab)).close();
});
