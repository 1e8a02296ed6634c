// Takes from the secondary what its promotion needs. The guest has a TPM, a display, a CD-ROM and these disks:
//   vda  a replicated qcow2 image, whose header names a base image
//   vdb  a read-only image
//   vdc  a shared LUKS image
import { beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { ask } from '../../lab/kemari/guest-shell.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { COUNTER_PORT } from '../../lab/traffic/traffic.js';
import { waitFor } from '../../lab/wait-for.js';
import { pcs, until } from '../admin/running-guest.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

const WAIT = { timeout_ms: 120_000 };
const SHELL_PORT = 7001;
const FOLDER = '/var/lib/images';
const KEY_UUID = '0a81f5b2-8403-4b23-88d6-21ccc2f80d62';
const KEY_FILE = `/etc/kemari/secrets/${KEY_UUID}`;

const xml = (display_port: number) =>
  domainXml()
    .replace('quiet', 'quiet kemari.shell=1')
    .replace(
      '<devices>',
      `$&
    <disk type='file'><driver type='qcow2'/><source file='${FOLDER}/vda'/><target dev='vda'/></disk>
    <disk type='file'><source file='${FOLDER}/vdb'/><target dev='vdb'/><readonly/></disk>
    <disk type='file'><source file='/srv/vdc'/><target dev='vdc'/>
      <encryption format='luks'><secret type='passphrase' uuid='${KEY_UUID}'/></encryption></disk>
    <disk type='file' device='cdrom'><source file='${FOLDER}/cd'/><target dev='hdc' bus='ide'/></disk>
    <tpm model='tpm-crb'><backend type='emulator' version='2.0'/></tpm>
    <graphics type='vnc' port='${display_port}'/>`,
    );

let guest: ProtectedGuest;
const shell = (node: string, line: string) =>
  guest.lab.node(node).run(['bash', '-ec', `cd ${FOLDER}; ${line}`], WAIT);
const check = (node: string) => guest.lab.exec(node, ['kemari', 'status', '--check'], WAIT);
const inGuest = (line: string) => waitFor('the guest', () => ask(guest.lab, SHELL_PORT, line), WAIT);
const daemonOf = (node: string) => shell(node, `pgrep -f '^[^ ]*qemu-storage-daemon .*${FOLDER}/vda'`);

/** Waits until `kemari status --check` on every node passes, or fails for the given reason. */
function expectCheck(reason?: RegExp): Promise<void> {
  return until(`the status ${reason?.source ?? 'protected'}`, async () => {
    for (const node of guest.lab.nodes) {
      const { exit_code, stdout } = await check(node);
      expect(stdout).toMatch(reason ?? /vm1: protected/);
      expect(exit_code).toBe(reason ? 1 : 0);
    }
  });
}

beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  for (const node of guest.lab.nodes) {
    await guest.lab.node(node).run(['mkdir', '-p', FOLDER, '/etc/kemari/secrets']);
    await shell(
      node,
      `truncate -s 8M base vdb cd; qemu-img create -f qcow2 -b base -F raw vda; umask 077; printf right >${KEY_FILE}`,
    );
  }
  // See CALIBRATION_ERROR in src/disks/write-image.ts.
  const create = `qemu-img create -f luks --object secret,id=key,file=${KEY_FILE} -o key-secret=key,iter-time=10 /srv/vdc 8M`;
  await shell('n1', `until said=$(${create} 2>&1); do [[ $said = *'accurate CPU'* ]]; done`);
  await writeDomain(guest.lab, RESOURCE, xml(5910));
  await guest.lab.node('n1').run(createCommand(RESOURCE, { disk_mode: 'vda:replicated;vdc:shared' }));
});
useProtectedGuest(() => guest);

test('a lost file or a wrong passphrase ends the protection, but not the replica', async () => {
  const secondary = await guest.secondary();
  const { engine_id } = await guest.engine(secondary);
  await expectCheck();
  await shell(secondary, 'mv vdb vdb.away');
  await expectCheck(/cannot take over: guest disk vdb cannot be reached/);
  expect(await shell(secondary, 'kemari status --verbose')).toMatch(/score +100\n/);
  await shell(secondary, 'mv vdb.away vdb; mv base base.away');
  await expectCheck(/cannot take over: guest disk vda cannot be reached.*\/base/);
  await shell(secondary, `mv base.away base; printf wrong >${KEY_FILE}`);
  await expectCheck(/cannot take over: guest disk vdc cannot be unlocked/);
  await shell(secondary, `printf right >${KEY_FILE}`);
  await expectCheck();
  expect(await guest.engine(secondary)).toMatchObject({ engine_id, state: 'in-sync' });
});

test('the secondary replaces a dead storage daemon, and the primary fails over', async () => {
  const [primary, secondary] = [await guest.primary(), await guest.secondary()];
  const { engine_id } = await guest.engine(secondary);
  const traffic = await startTraffic(guest);
  const write = (block: number) =>
    inGuest(
      `echo block-${block} | busybox dd of=/dev/vda bs=4096 seek=${block} conv=sync,fsync 2>/dev/null; echo $?`,
    );
  expect(await write(100)).toBe('0');
  const killed = await daemonOf(secondary);
  await shell(secondary, `kill -KILL ${killed}`);
  await waitFor('a new storage daemon', async () => (await daemonOf(secondary)) !== killed, WAIT);
  expect(await write(200)).toBe('0');
  expect(await guest.engine(secondary)).toMatchObject({ engine_id, state: 'in-sync' });

  // The waiting QEMU has the CD-ROM image open, so the failover does not need the file.
  await shell(secondary, 'rm cd');
  await waitFor(
    'the warning',
    () => shell(secondary, "kemari status | grep 'WARNING: the CD-ROM image'"),
    WAIT,
  );
  await expectCheck();
  await shell(primary, `kill -KILL ${await daemonOf(primary)}`);
  await guest.promotedOn(secondary);
  await shell(secondary, 'truncate -s 8M cd');
  await traffic.answered(50);
  for (const block of [100, 200])
    expect(
      await inGuest(
        `busybox dd if=/dev/vda bs=4096 skip=${block} count=1 iflag=direct 2>/dev/null | busybox head -1`,
      ),
    ).toBe(`block-${block}`);
  await guest.protected();
  await pcs(guest, 'resource', 'cleanup', RESOURCE);
  await guest.lab.settled(WAIT.timeout_ms);
});

test('a secondary whose swtpm dies is restarted, and can then take over', async () => {
  const [primary, secondary] = [await guest.primary(), await guest.secondary()];
  const { engine_id } = await guest.engine(secondary);
  const traffic = await startTraffic(guest);
  await shell(secondary, 'kill -KILL $(pidof swtpm)');
  await expectCheck(/NOT PROTECTED/);
  await expectCheck();
  expect((await guest.engine(secondary)).engine_id).not.toBe(engine_id);
  expect(await guest.supervisorLogs()).toMatch(/the engine is lost: .*the TPM has stopped/);
  await guest.lab.power.crash(primary);
  await guest.promotedOn(secondary, WAIT.timeout_ms);
  await traffic.answered(50);
  expect(await guest.coldBoots()).toBe(1);
  await waitFor(`power on ${primary}`, () => guest.lab.power.isOn(primary), WAIT);
});

test('an edited domain XML applies on both nodes after the guest powers off', async () => {
  await writeDomain(guest.lab, RESOURCE, xml(5911));
  await guest.lab.client.exec([
    ...['bash', '-c'],
    `exec 3<>/dev/tcp/${guest.address}/${COUNTER_PORT}; echo poweroff >&3; sleep 1`,
  ]);
  await waitFor('the cold boot', async () => (await guest.coldBoots()) === 2, WAIT);
  await expectCheck();
  for (const node of guest.lab.nodes)
    expect(JSON.parse(await shell(node, `cat /run/kemari/${RESOURCE}/engine.json`))).toMatchObject({
      machine: { vnc: { port: 5911 } },
    });
});
