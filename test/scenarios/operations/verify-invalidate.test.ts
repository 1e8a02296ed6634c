// Finds a damaged disk replica with `kemari verify`, and recovers with `kemari invalidate`.
import { beforeAll, expect, test } from 'vitest';
import { INTERFACES } from '../../lab/networks.js';
import { VERIFIER_DISK_SIZE, WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { SLOW, expectRefusal, kemari, outputOf, pcsResource } from './disk-commands.js';
import { installRemoteShell, verifyFrom } from './remote-shell.js';

const IMAGE = '/var/lib/vm1.img';
const DAMAGED_AT = 400 << 20;

let guest: ProtectedGuest;
const shell = (node: string, line: string) => guest.lab.node(node).run(['bash', '-c', line], SLOW);

beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  for (const node of guest.lab.nodes) await shell(node, `truncate -s ${VERIFIER_DISK_SIZE} ${IMAGE}`);
  await installRemoteShell(guest);
  await guest.create({ disk: { source: IMAGE } }, { disk_mode: 'replicated' });
});
useProtectedGuest(() => guest);

const verify = (primary: string, ...more: string[]) => verifyFrom(guest, primary, ...more);

test('verify finds a damaged block while the guest writes, and invalidate repairs it', async () => {
  const primary = await guest.primary();
  const other = guest.other(primary);
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(50);
  expect(outputOf(await verify(primary, '--json'))).toMatchObject({ equal: true, peer: other });
  expectRefusal(await kemari(guest, other, 'verify'), `run this command on ${primary}`);
  expectRefusal(
    await kemari(guest, primary, 'verify', '--rsh', 'false'),
    `failed to read the copy on ${other}`,
  );

  await shell(other, `echo damage | dd of=${IMAGE} bs=1 seek=${DAMAGED_AT + 5} conv=notrunc,fsync`);
  const damaged = await verify(primary, '--rate', '200');
  expect(damaged.stdout).toMatch(
    new RegExp(`^vda: 512 MiB compared, 4 KiB differ.*\n  offset ${DAMAGED_AT}: 4 KiB\n`),
  );
  expect(damaged.exit_code).toBe(2);

  expectRefusal(await kemari(guest, primary, 'invalidate', '--force'), `${primary} runs the guest`);
  expectRefusal(await kemari(guest, other, 'invalidate'), `vm1 is not stopped on ${other}`);
  await pcsResource(guest, 'ban', other);
  expect((await kemari(guest, other, 'invalidate')).exit_code).toBe(0);
  await pcsResource(guest, 'clear', other);
  expect(await guest.protected()).toBe(primary);
  await verifier.close();

  // After a role reversal, the secondary of an idle guest has not opened its disk yet.
  await pcsResource(guest, 'move', other, '--promoted');
  expect(await guest.protected()).toBe(other);
  expect((await verify(other)).exit_code).toBe(0);
});

test('invalidate resolves a lost node state, but never discards the last copy', async () => {
  const last = await guest.primary();
  const older = guest.other(last);
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(20);
  const replicated = verifier.entries;
  await pcsResource(guest, 'ban', older);
  await verifier.waitForEntries(200);
  await verifier.close();
  await pcsResource(guest, 'disable');
  await pcsResource(guest, 'clear', older);
  await shell(last, `rm -r /var/lib/kemari/${RESOURCE}; pcs resource refresh ${RESOURCE}`);
  const query = `attrd_updater -Q -n kemari-${RESOURCE}-disk -N ${last}`;
  await waitFor('the probe', async () => (await shell(older, query)).includes(':unknown:'), SLOW);

  expectRefusal(await kemari(guest, last, 'invalidate'), 'add --force to continue from it');
  const discarded = outputOf(await kemari(guest, last, 'invalidate', '--force', '--json'));
  expect(discarded).toEqual({ resource: RESOURCE, node: last, disks: ['vda'], source: older });
  expectRefusal(await kemari(guest, older, 'invalidate', '--force'), `${older} may have the only copy`);
  await pcsResource(guest, 'enable');
  expect(await guest.protected()).toBe(older);
  const next = await WriteVerifier.open(guest.lab);
  expect(next.entries).toBeGreaterThanOrEqual(replicated);
  expect(next.entries).toBeLessThan(verifier.entries);
  await next.close();
  expect((await verify(older)).exit_code).toBe(0);
});

test('invalidate --force refuses while the resync of the other copy is unfinished', async () => {
  const source = await guest.primary();
  const target = guest.other(source);
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(20);
  await verifier.close();
  await pcsResource(guest, 'ban', target);
  expect((await kemari(guest, target, 'invalidate')).exit_code).toBe(0);
  const qdisc = (change: string) => `tc qdisc ${change} dev ${INTERFACES.sync} root`;
  await shell(source, `${qdisc('add')} tbf rate 5mbit burst 64kb latency 400ms`);
  await pcsResource(guest, 'clear', target);
  const isReceiving = async () => (await shell(target, `kemari status ${RESOURCE}`)).includes('receiving');
  await waitFor('the resync', isReceiving, SLOW);
  await guest.lab.power.cut(target, 'sync');
  await shell(source, qdisc('del'));
  // A ban during the sync would keep the guest running until it can move.
  await guest.state(source, ['solo'], SLOW.timeout_ms);

  const refusal = `the copy on ${target} is inconsistent|no other node reports data`;
  await pcsResource(guest, 'ban', source);
  expectRefusal(await kemari(guest, source, 'invalidate', '--force'), new RegExp(refusal));
  const query = `attrd_updater -Q -n kemari-inconsistent-${RESOURCE} -N ${target}`;
  expect(await shell(source, query)).toContain('value="true"');
  expect(await shell(source, 'cibadmin --query')).not.toContain('kemari-inconsistent');
  await pcsResource(guest, 'disable');
  // A reboot loses the attribute, and the probe restores it.
  await shell(source, `${query.replace('-Q', '-D')}; pcs resource refresh ${RESOURCE}`);
  const isMarked = async () => (await shell(source, `${query} || true`)).includes('value="true"');
  await waitFor('the probe', isMarked, SLOW);
  expectRefusal(await kemari(guest, source, 'invalidate', '--force'), new RegExp(refusal));

  await guest.lab.power.uncut(target, 'sync');
  await pcsResource(guest, 'clear', source);
  await pcsResource(guest, 'enable');
  expect(await guest.protected()).toBe(source);
  await waitFor('the removal of the attribute', async () => !(await isMarked()), SLOW);
});
