// Status names the cause of an ordinary host fault, and not one of its consequences.
import { beforeAll, expect, test } from 'vitest';
import { MemoryCgroup } from '../../lab/memory-cgroup.js';
import { VERIFIER_DISK_SIZE, WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

const WAIT = { timeout_ms: 60_000 };
const PORT = 10_809;
/** The disk is full while this file exists. */
const FULL = '/run/full';

let guest: ProtectedGuest;
const shell = (node: string, line: string) => guest.lab.node(node).run(['bash', '-c', line]);

beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  const errors = `error-pwrite=ENOSPC error-pwrite-rate=100% error-pwrite-file=${FULL}`;
  const server = `nbdkit --ipaddr 127.0.0.1 --port ${PORT} --filter=error file /srv/vm1.img ${errors}`;
  for (const node of guest.lab.nodes)
    await shell(node, `truncate -s ${VERIFIER_DISK_SIZE} /srv/vm1.img; ${server}`);
  await guest.create({ disk: { source: PORT } }, { disk_mode: 'shared' });
});
useProtectedGuest(() => guest);

async function awaitStatus(node: string, text: RegExp): Promise<void> {
  const status = async () => (await guest.lab.exec(node, ['kemari', 'status', RESOURCE])).stdout;
  await waitFor(`status on ${node} to show ${text.source}`, async () => text.test(await status()), WAIT);
}

/** Gives the sync ports of `node` this `verdict` of nftables. */
function filterSyncPorts(node: string, verdict: string) {
  const chain = `chain input { type filter hook input priority 0; tcp dport 7900-7999 ${verdict}; }`;
  return shell(node, `nft 'table inet block; flush table inet block; table inet block { ${chain}; }'`);
}

test('an error of the link and a full disk do not hide each other', async () => {
  const primary = await guest.primary();
  const secondary = guest.other(primary);
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(20);
  // The writes of the last epoch then fail when the primary enters solo mode.
  await guest.forbidSolo(primary);
  await filterSyncPorts(secondary, 'drop');
  await guest.state(primary, ['frozen']);
  await shell(primary, `touch ${FULL}`);
  await guest.allowSolo(primary);
  await waitFor('the full disk', async () => (await guest.engine(primary)).disks_refuse, WAIT);
  await awaitStatus(primary, /No space left[^]*failed to connect/);
  await awaitStatus(secondary, new RegExp(`No space left[^]*free space on ${primary}`));
  await shell(primary, `rm ${FULL}`);
  await verifier.closeAfterOutage();
  await filterSyncPorts(secondary, 'accept');
  expect(await guest.protected()).toBe(primary);
});

test('a blocked sync port is blamed on the firewall', async () => {
  const primary = await guest.primary();
  const secondary = guest.other(primary);
  await filterSyncPorts(secondary, 'drop');
  for (const node of guest.lab.nodes) await awaitStatus(node, new RegExp(`in the firewall of ${secondary}`));
  await filterSyncPorts(secondary, 'accept');
  expect(await guest.protected()).toBe(primary);
});

test.for(['QEMU', 'the engine'])('an OOM kill of %s is named', async (victim, context) => {
  const cgroup = await MemoryCgroup.create();
  if (!cgroup) return context.skip('needs a memory cgroup without swap');
  context.onTestFinished(() => cgroup.remove());
  const primary = await guest.primary();
  const pidof = await guest.lab.exec(primary, ['pidof', 'kemari-engine']);
  const pid = victim === 'QEMU' ? (await guest.engine(primary)).qemu_pid : pidof.stdout;
  await cgroup.add(guest.lab, primary, Number(pid));
  // These writes need new memory in both processes.
  const verifier = await WriteVerifier.open(guest.lab);
  await awaitStatus(primary, new RegExp(`OOM killer ended ${victim}`));
  await verifier.closeAfterOutage();
  expect(await guest.protected()).toBe(guest.other(primary));
});
