// An imported guest with a display password and these disks:
//   vda  an iSCSI unit with CHAP, shared
//   vdb  a raw LUKS image, replicated. The write verifier uses it together with vda
//   vdc  an encrypted qcow2 image, shared. Its base is an encrypted iSCSI unit that only <backingStore> names
import { readFile } from 'node:fs/promises';
import { execa } from 'execa';
import { beforeAll, expect, test } from 'vitest';
import { TARGET, TARGET_ADDRESS, startTarget } from '../../lab/iscsi.js';
import { domainPath, domainXml } from '../../lab/kemari/domain.js';
import { ask } from '../../lab/kemari/guest-shell.js';
import { importWithSecrets } from '../../lab/kemari/import.js';
import { AGENT } from '../../lab/kemari/install.js';
import { createCommand, moveCommand } from '../../lab/kemari/resource.js';
import { WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { vncAccepts } from '../../lab/vnc.js';
import { waitFor } from '../../lab/wait-for.js';
import { useProtectedGuest } from '../hooks.js';
import { expectRefusal, kemari, pcsResource } from '../operations/disk-commands.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

const WAIT = { timeout_ms: 120_000 };
const SHELL_PORT = 7001;
const VNC_PORT = 5910;
const [RAW, OVERLAY] = ['/var/lib/vdb.luks', '/srv/vdc.qcow2'];
const [CHAP, PASSPHRASE, DISPLAY] = ['chap-Vq81mzXe4', 'luks, Tk39wqPa7', 'Zr5,kq8W'];
const [CHAP_UUID, KEY_UUID] = [
  '0a81f5b2-8403-4b23-88d6-21ccc2f80d61',
  '0a81f5b2-8403-4b23-88d6-21ccc2f80d62',
];
const KEY_FILE = `/etc/kemari/secrets/${KEY_UUID}`;
const KEY = `--object secret,id=key,file=${KEY_FILE}`;

const encryption = `<encryption format='luks'><secret type='passphrase' uuid='${KEY_UUID}'/></encryption>`;
const unit = (lun: number, inside = '') => `<source protocol='iscsi' name='${TARGET}/${lun}'>
  <host name='${TARGET_ADDRESS}'/><auth username='vms'><secret type='iscsi' usage='store'/></auth>${inside}</source>`;
const DEVICES = `
  <disk type='network'>${unit(1)}<target dev='vda'/></disk>
  <disk type='file'><source file='${RAW}'>${encryption}</source><target dev='vdb'/></disk>
  <disk type='file'>
    <driver type='qcow2'/><source file='${OVERLAY}'/><target dev='vdc'/>${encryption}
    <backingStore type='network'><format type='raw'/>${unit(2, encryption)}<backingStore/></backingStore>
  </disk>
  <graphics type='vnc' port='${VNC_PORT}' passwd='${DISPLAY}' passwdValidTo='2100-01-01T00:00:00'/>`;

let guest: ProtectedGuest;
let report: string;
const shell = (node: string, line: string) => guest.lab.node(node).run(['bash', '-ec', line], WAIT);
const inGuest = (line: string) => waitFor('the guest', () => ask(guest.lab, SHELL_PORT, line), WAIT);
const write = (block: number, word: string) =>
  inGuest(`echo ${word} | busybox dd of=/dev/vdc bs=4096 seek=${block} conv=sync,fsync 2>/dev/null; echo $?`);
const read = (block: number) =>
  inGuest(`busybox dd if=/dev/vdc bs=4096 skip=${block} count=1 iflag=direct 2>/dev/null | busybox head -1`);

async function exportUnits(): Promise<void> {
  const { run } = guest.lab;
  await startTarget(
    guest.lab,
    `
    admin --op new --mode logicalunit --tid 1 --lun 1 -b ${run}/disks/store/unit1
    admin --op new --mode logicalunit --tid 1 --lun 2 -b ${run}/disks/store/unit2
    admin --op new --mode account --user vms --password ${CHAP}
    admin --op bind --mode account --tid 1 --user vms
    admin --op bind --mode target --tid 1 --initiator-name iqn.2008-11.org.linux-kvm:${/<uuid>(.*)</.exec(domainXml())?.[1]}`,
  );
}

beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  const xml = domainXml().replace('quiet', 'quiet kemari.shell=1').replace('<devices>', `$&${DEVICES}`);
  report = await importWithSecrets(guest.lab, RESOURCE, xml, [
    {
      uuid: CHAP_UUID,
      usage: "<usage type='iscsi'><target>store</target></usage>",
      value: Buffer.from(CHAP),
    },
    { uuid: KEY_UUID, usage: '', value: Buffer.from(PASSPHRASE) },
  ]);
  // A short key derivation saves time. The restore below creates images with QEMU's default.
  const createLuks = `create -f luks ${KEY} -o key-secret=key,iter-time=10`;
  // See CALIBRATION_ERROR in src/disks/write-image.ts.
  const create = `create() { until said=$(qemu-img create "$@" 2>&1); do [[ $said = *'accurate CPU'* ]] || return; done; }`;
  await shell(
    'n1',
    `${create}
    truncate -s 256M /srv/unit1
    ${createLuks} ${RAW} 32M
    ${createLuks} /srv/unit2 8M
    echo base >/tmp/base; truncate -s 8M /tmp/base
    for image in ${RAW} /srv/unit2; do
      qemu-img convert -n -f raw /tmp/base ${KEY} --target-image-opts driver=luks,key-secret=key,file.filename=$image
    done
    create -f qcow2 ${KEY} -o encrypt.format=luks,encrypt.key-secret=key,encrypt.iter-time=10 ${OVERLAY} 8M`,
  );
  await shell('n2', `${create}; ${createLuks} ${RAW} 32M`);
  await exportUnits();
  await guest.lab.node('n1').run(createCommand(RESOURCE, { disk_mode: 'vdb:replicated' }));
});
useProtectedGuest(() => guest);

async function expectPasswordOn(node: string): Promise<void> {
  const login = (password: string) => vncAccepts(guest.lab.node(node), VNC_PORT, password);
  expect([await login('wrong'), await login(''), await login(DISPLAY)]).toEqual([false, false, true]);
}

async function expectCiphertextOn(node: string): Promise<void> {
  const contains = async (image: string, text: string) =>
    (await readFile(guest.lab.onDisk(node, image))).includes(text);
  expect([await contains(RAW, 'entry 1'), await contains(OVERLAY, 'plain-')]).toEqual([false, false]);
}

test('the disks, the password and a connection survive a switchover and a failover', async () => {
  const first = await guest.primary();
  expect(first, 'a new LUKS image is blank').toBe('n1');
  const second = guest.other(first);
  const verifier = await WriteVerifier.open(guest.lab, 'file', { pause_s: 0.02 });
  const words: string[] = [];
  const check = async (node: string, word: string) => {
    await verifier.waitForEntries(20);
    await expectPasswordOn(node);
    words.push(word);
    expect(await write(100 * words.length, word)).toBe('0');
    for (const [index, expected] of ['base', ...words].entries())
      expect(await read(100 * index)).toBe(expected);
  };
  await check(first, 'plain-booted');
  await guest.lab.node(first).run(moveCommand(RESOURCE, second), WAIT);
  await guest.promotedOn(second);
  await guest.protected();
  await check(second, 'plain-moved');
  await guest.lab.power.crash(second);
  await guest.promotedOn(first, WAIT.timeout_ms);
  await check(first, 'plain-promoted');
  await verifier.close();
  await waitFor(`power on ${second}`, () => guest.lab.power.isOn(second), WAIT);
  await guest.protected();
  const compare = ['n1', 'n2'].map(
    (node) => `driver=luks,key-secret=key,file.filename=${guest.lab.onDisk(node, RAW)}`,
  );
  const key = `secret,id=key,file=${guest.lab.onDisk('n1', KEY_FILE)}`;
  await execa('qemu-img', ['compare', '--force-share', '--object', key, '--image-opts', ...compare]);
  expect(await guest.coldBoots()).toBe(1);
  for (const node of guest.lab.nodes) await expectCiphertextOn(node);
});

test('a backup warns that it is not encrypted, and no secret appears outside its file', async () => {
  const primary = await guest.primary();
  const backup = await kemari(guest, primary, 'backup', '/srv/backup');
  expect(backup.exit_code).toBe(0);
  expect(backup.stderr.match(/vd. is encrypted, but its backup is not/g)).toHaveLength(2);
  const outputs = [report, backup.stdout, backup.stderr];
  for (const node of guest.lab.nodes) {
    const commands = `cat /proc/[0-9]*/{cmdline,environ}; cibadmin --query; crm_mon -1A
      for command in status 'status --json' metrics doctor 'doctor --json'; do kemari $command; done
      kemari check-config ${domainPath(RESOURCE)}; kemari check-config --json ${domainPath(RESOURCE)}
      find /var/log/{kemari,pacemaker} /var/lib/kemari/${RESOURCE} /run/kemari -type f ! -name engine.json -exec cat {} +
      cat /srv/backup/{backup.json,domain.xml}`;
    const { stdout, stderr } = await guest.lab.exec(node, ['bash', '-c', commands], WAIT);
    // The peer receives this part of the specification.
    const { machine } = JSON.parse(await shell(node, `cat /run/kemari/${RESOURCE}/engine.json`)) as {
      machine: unknown;
    };
    for (const expected of ['qemu-storage-daemon', '<cib ', '"has_password":true', 'passwd=""'])
      expect(stdout.includes(expected), expected).toBe(true);
    outputs.push(stdout, stderr, JSON.stringify(machine));
  }
  for (const secret of [CHAP, PASSPHRASE, DISPLAY])
    for (const form of [secret, Buffer.from(secret).toString('base64')])
      expect(outputs.flatMap((text) => text.split('\n')).filter((line) => line.includes(form))).toEqual([]);
});

test('a missing or wrong secret is reported before it is needed', async () => {
  const secondary = await guest.secondary();
  const validate = () =>
    guest.lab.exec(
      secondary,
      ['env', 'OCF_CHECK_LEVEL=10', `OCF_RESKEY_config=${domainPath(RESOURCE)}`, AGENT, 'validate-all'],
      WAIT,
    );
  expect(await validate()).toMatchObject({ exit_code: 0 });
  await shell(secondary, `mv ${KEY_FILE} /etc/kemari/saved`);
  expect((await guest.lab.exec(secondary, ['kemari', 'doctor'], WAIT)).stdout).toContain(
    `the secret ${KEY_FILE} cannot be read`,
  );
  await waitFor(
    'the status attribute',
    () => shell(secondary, "crm_mon -1A | grep 'disks out of reach'"),
    WAIT,
  );
  await shell(secondary, `umask 077; echo wrong >${KEY_FILE}`);
  const { exit_code, stderr } = await validate();
  expect([exit_code, stderr]).toEqual([5, expect.stringMatching(/cannot open disk vdb.*Invalid password/)]);
  await shell(secondary, `pcs node standby ${secondary} --wait; pcs node unstandby ${secondary}`);
  const log = `/var/log/kemari/${RESOURCE}.engine.log`;
  await waitFor(
    'the start to fail',
    () => shell(secondary, `grep 'cannot open the disk ${RAW}: Invalid password' ${log}`),
    WAIT,
  );
  await shell(secondary, `mv /etc/kemari/saved ${KEY_FILE}`);
  await guest.lab.settled(WAIT.timeout_ms);
  await pcsResource(guest, 'cleanup');
  await waitFor(
    'the recovery',
    async () => !(await shell(secondary, 'crm_mon -1A')).includes('out of reach'),
    WAIT,
  );
});

test('a restore encrypts the disks again', async () => {
  const primary = await guest.primary();
  await write(0, 'plain-saved');
  expect((await kemari(guest, primary, 'backup', '/srv/saved')).exit_code).toBe(0);
  await write(0, 'plain-later');
  await pcsResource(guest, 'disable');
  await shell(primary, `cp -p ${KEY_FILE} /etc/kemari/saved; echo wrong >${KEY_FILE}`);
  expectRefusal(await kemari(guest, primary, 'restore', '/srv/saved'), 'cannot open disk vdb');
  await shell(primary, `mv /etc/kemari/saved ${KEY_FILE}; rm ${RAW} ${OVERLAY}`);
  const restored = await kemari(guest, primary, 'restore', '/srv/saved');
  expect([restored.exit_code, restored.stderr]).toEqual([0, expect.not.stringContaining('differs')]);
  await expectCiphertextOn(primary);
  await pcsResource(guest, 'enable');
  await guest.state(primary, ['protected'], WAIT.timeout_ms);
  const verifier = await WriteVerifier.open(guest.lab, 'file', { pause_s: 0.02 });
  // The restored images have QEMU's default key derivation. Both together outlast the timeout of the sync link.
  const lostLinks = async () =>
    (
      await Promise.all(
        guest.lab.nodes.map((node) =>
          shell(node, `grep 'was lost' /var/log/kemari/${RESOURCE}.engine.log || :`),
        ),
      )
    ).join('\n');
  const before = await lostLinks();
  for (const target of [guest.other(primary), primary]) {
    await guest.lab.node(target).run(moveCommand(RESOURCE, target), WAIT);
    await guest.promotedOn(target);
    await guest.protected();
    await verifier.waitForEntries(20);
  }
  expect(await lostLinks()).toBe(before);
  await verifier.close();
  expect(await read(0)).toBe('plain-saved');
});

test('encrypted disks grow, and an incremental backup after a failover has their new data', async () => {
  const first = await guest.primary();
  await shell(first, `kemari backup ${RESOURCE} /srv/chain/full --incremental`);
  for (const disk of ['vdb', 'vdc']) await shell(first, `kemari resize ${RESOURCE} ${disk} 64M`);
  const sectors = () => inGuest('echo $(cat /sys/block/vd[bc]/size)');
  await waitFor('the new sizes', async () => (await sectors()) === '131072 131072', WAIT);
  expect(await write(15_000, 'plain-grown')).toBe('0');
  await guest.lab.power.crash(first);
  const second = guest.other(first);
  await guest.promotedOn(second, WAIT.timeout_ms);
  expect(await read(15_000)).toBe('plain-grown');
  await shell(second, `kemari backup ${RESOURCE} /srv/chain/next --incremental`);
  const flat = 'qemu-img convert /srv/chain/next/vdc.qcow2 /run/flat; dd if=/run/flat bs=4096 skip=15000';
  expect(await shell(second, `${flat} count=1 | head -1`)).toBe('plain-grown');
  await expectCiphertextOn(second);
});
