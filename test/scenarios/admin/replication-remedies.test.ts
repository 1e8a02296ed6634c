// Causes each fault that keeps a guest from getting a replica, and follows the next step that `kemari status` prints for it.
import { beforeAll, expect, test } from 'vitest';
import type { ReasonCode } from '../../../src/common/reason-code.js';
import { remedyFor } from '../../../src/monitoring/remedies.js';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { openShell } from '../../lab/kemari/shell-session.js';
import { INTERFACES } from '../../lab/networks.js';
import { limitRate } from '../../lab/sickness.js';
import { duringSlowAction } from '../../lab/slow-action.js';
import { waitFor } from '../../lab/wait-for.js';
import { useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { WAIT, awaitReason, imageOf, shell } from './boot-steps.js';

const NBD_PORT = 10_809;
const QEMU = '/usr/bin/qemu-system-x86_64';
const KEY = '/etc/kemari/sync.key';
const SCRIPT = '/etc/kemari/is-well';
/** The writes to a node's disk fail while this file exists. */
const WRITES_FAIL = '/run/writes-fail';
/** The health script fails while this file exists. */
const SICK = '/run/sick';
/** The engine reports a slow resync only if more than 64 MiB are left. */
const WRITE_DISK = 'dd status=none if=/dev/urandom of=/dev/vda bs=1M count=128 oflag=direct';
/** Needs little CPU time, so the guest outruns the resync on a busy machine too. */
const REWRITE_DISK = 'dd status=none if=/dev/vda of=/dev/vda bs=4M iflag=direct oflag=direct';
const KEEP_WRITING = `${WRITE_DISK}; touch /writing; (while [ -e /writing ]; do ${REWRITE_DISK}; done) </dev/null >/dev/null 2>&1 & true`;

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  const errors = `error-pwrite-rate=100% error-pwrite-file=${WRITES_FAIL}`;
  for (const node of guest.lab.nodes)
    await shell(
      guest,
      node,
      `truncate -s 128M ${imageOf(guest)}
       nbdkit --ipaddr 127.0.0.1 --port ${NBD_PORT} --filter=error file ${imageOf(guest)} ${errors}
       printf '#!/bin/sh\\n! test -e ${SICK}\\n' | install -D /dev/stdin ${SCRIPT}
       cp ${QEMU} ${QEMU}.real`,
    );
  const xml = domainXml({ memory_mib: 128, disk: { source: NBD_PORT } });
  await writeDomain(guest.lab, RESOURCE, xml.replace('</cmdline>', ' kemari.shell=1</cmdline>'));
  const parameters = { disk_mode: 'replicated', monitor_scripts: SCRIPT, sync_port: '7900' };
  await guest.lab.node('n1').run(createCommand(RESOURCE, parameters));
});
useProtectedGuest(() => guest);

async function pair(): Promise<{ primary: string; secondary: string }> {
  return { primary: await guest.primary(), secondary: await guest.secondary() };
}

/** Waits until the status on `viewer` has the next step of this code for `node`. Returns its last command, if it has one. */
function awaitStep(viewer: string, code: ReasonCode, node: string): Promise<string> {
  const read = async () => {
    const protection = await awaitReason(guest, viewer, '');
    expect(protection.next_step, protection.reason ?? '').toBe(
      remedyFor({ code, node }, viewer, { resource: RESOURCE, cluster: '' }),
    );
    return /(?:run|with)(?: on \w+)?: ([^:]+)$/.exec(protection.next_step ?? '')?.[1] ?? '';
  };
  return waitFor(`the next step of ${code}`, read, WAIT);
}

/** Runs `change` on the secondary while its instance is stopped. */
async function restartSecondary(change: string, meanwhile?: () => Promise<unknown>) {
  const nodes = await pair();
  const clone = `${RESOURCE}-clone ${nodes.secondary}`;
  await shell(guest, nodes.secondary, `pcs resource ban ${clone} --wait; ${change}`);
  await meanwhile?.();
  await shell(guest, nodes.secondary, `pcs resource clear ${clone}`);
  return nodes;
}

const wrapQemu = (script: string): string =>
  `cat >${QEMU}.new <<'END'\n#!/bin/sh\n${script}\nEND\nchmod +x ${QEMU}.new; mv ${QEMU}.new ${QEMU}`;
const RESTORE_QEMU = `cp ${QEMU}.real ${QEMU}.new; mv ${QEMU}.new ${QEMU}`;

const filter = (kind: string, rule: string): string =>
  `nft 'table ip fault { chain first { type ${kind} hook prerouting priority 0; tcp dport 7900 ${rule}; }; }'`;
const REMOVE_FILTER = 'nft delete table ip fault';

test('the sync interface of the primary is down', async () => {
  const { primary, secondary } = await pair();
  await shell(guest, primary, `ip link set ${INTERFACES.sync} down`);
  await awaitStep(secondary, 'no-route', secondary);
  await shell(guest, primary, `ip link set ${INTERFACES.sync} up`);
  expect(await guest.protected()).toBe(primary);
});

test('the sync link loses the data of each connection', async () => {
  const { primary, secondary } = await pair();
  await shell(guest, secondary, filter('filter', 'tcp flags psh drop'));
  await awaitStep(secondary, 'link-lost', secondary);
  await shell(guest, secondary, REMOVE_FILTER);
  expect(await guest.protected()).toBe(primary);
});

test('the sync port leads to the engine of another VM', async () => {
  await writeDomain(guest.lab, 'vm2', domainXml({ number: 2, memory_mib: 128 }));
  await guest.lab.node('n1').run(createCommand('vm2', { sync_port: '7901' }));
  await new ProtectedGuest(guest.lab, 2).protected();
  const { primary, secondary } = await restartSecondary(filter('nat', 'redirect to :7901'));
  await awaitStep(secondary, 'wrong-peer', secondary);
  await shell(guest, secondary, REMOVE_FILTER);
  expect(await guest.protected()).toBe(primary);
  await shell(guest, primary, 'pcs resource disable vm2 --wait');
});

test('the secondary has rejected a change of the transport', async () => {
  const { primary, secondary } = await pair();
  const setTransport = (value: string) => `pcs resource update ${RESOURCE} transport=${value} --wait`;
  await shell(guest, secondary, `${setTransport('plain')}; mv ${KEY} ${KEY}.old; ${setTransport('tls')}`);
  // The primary keeps the old link for as long as it works.
  await guest.lab.power.cut(secondary, 'sync');
  await guest.state(primary, ['solo']);
  await guest.lab.power.uncut(secondary, 'sync');
  await awaitStep(primary, 'transport-differs', secondary);
  expect((await guest.lab.exec(secondary, ['kemari', 'status', RESOURCE])).stdout).toMatch(/rejected.*key/);
  await shell(guest, secondary, `mv ${KEY}.old ${KEY}`);
  expect(await guest.protected()).toBe(primary);
});

test('the secondary has another CPU', async () => {
  const { primary, secondary } = await restartSecondary(
    wrapQemu(`exec ${QEMU}.real "$@" -cpu qemu64,svm=off,+ssse3`),
  );
  await awaitStep(secondary, 'cpu-differs', secondary);
  // A change of the CPU, the microcode or the kernel needs a reboot of the host, which restarts the instance.
  await shell(guest, secondary, `${RESTORE_QEMU}; pcs node standby --wait; pcs node unstandby`);
  expect(await guest.protected()).toBe(primary);
});

test('the secondary has another device', async () => {
  const { primary, secondary } = await restartSecondary(
    wrapQemu(`exec ${QEMU}.real "$@" -device virtio-rng-pci,addr=9`),
  );
  const command = await awaitStep(secondary, 'machine-differs', secondary);
  await shell(guest, secondary, `${RESTORE_QEMU}; ${command}`);
  expect(await guest.protected()).toBe(primary);
});

test("the secondary's QEMU cannot load the state", async () => {
  const { primary, secondary } = await restartSecondary(
    wrapQemu(`case "$*" in *share=off*) if [ -e /run/broken ]; then echo a broken module >&2; exit 1; fi; esac
exec ${QEMU}.real "$@"`) + '; touch /run/broken',
  );
  await awaitStep(secondary, 'restore-failed', secondary);
  expect(await shell(guest, secondary, `cat /var/log/kemari/${RESOURCE}.engine.log`)).toContain(
    'a broken module',
  );
  await shell(guest, secondary, 'rm /run/broken');
  expect(await guest.protected()).toBe(primary);
  await restartSecondary(RESTORE_QEMU);
});

test("the secondary's disk fails", async () => {
  const inGuest = await openShell(guest.lab);
  const { primary, secondary } = await restartSecondary(`touch ${WRITES_FAIL}`, () =>
    inGuest.run(WRITE_DISK),
  );
  await inGuest.close();
  await awaitStep(primary, 'disk-failing', secondary);
  await shell(guest, secondary, `rm ${WRITES_FAIL}`);
  expect(await guest.protected()).toBe(primary);
});

test('the guest writes faster than resync_rate, and then faster than the link', async () => {
  const inGuest = await openShell(guest.lab);
  const limit = `pcs resource update ${RESOURCE} resync_rate=8 --wait`;
  const { primary, secondary } = await restartSecondary(limit, () => inGuest.run(KEEP_WRITING));
  const command = await awaitStep(secondary, 'resync-limited', secondary);
  const restoreLink = await limitRate(guest.lab.node(primary), INTERFACES.sync, '64mbit');
  await shell(guest, secondary, command);
  await awaitStep(secondary, 'sync-too-slow', secondary);
  await restoreLink();
  expect(await guest.protected()).toBe(primary);
  await inGuest.run('busybox rm /writing');
  await inGuest.close();
});

test('the health script fails while Pacemaker is busy', async () => {
  const { primary, secondary } = await pair();
  await duringSlowAction(guest.lab, secondary, async () => {
    await shell(guest, primary, `touch ${SICK}`);
    const command = await awaitStep(secondary, 'health-check', primary);
    const session = `(sleep 2; printf '\\035') | script -qec '${command}' /dev/null`;
    expect(await shell(guest, primary, session)).toContain('Ctrl-]');
    await shell(guest, primary, `rm ${SICK}`);
  });
});
