import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import type { Finding } from '../../src/domain/finding.js';
import { advice } from '../../src/pacemaker/metadata.js';
import { Host } from '../fixtures/host.js';
import { lineOf, textOf } from '../resolve/fixture.js';

const example = fileURLToPath(new URL('../../ocf/examples/vm1.xml', import.meta.url));

test('check-config describes the VM', async () => {
  const host = await Host.create();
  const { code, stdout } = await host.run(`check-config ${example}`);
  expect(code).toBe(0);
  expect(stdout).toContain('vm1\n  uuid         6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f\n');
  expect(stdout).toContain('  memory       256 MiB\n');
  expect(stdout).toContain('  network      52:54:00:6b:00:01, virtio, bridge br0');
  expect(stdout).toContain('  entropy      none\n  display      none\n');
  const withDisks = await host.run(`check-config ${example.replace('vm1', 'vm2')}`);
  expect(withDisks.stdout).toContain(
    '  boots from   vda\n  disk vda     /srv/kemari/vm2.img\n  disk vdb     /dev/disk/by-id/wwn-0x6001405a1b2c3d4e, serial number database\n',
  );
  const asked = await host.run(`check-config ${example} --json`);
  expect(JSON.parse(asked.stdout)).toMatchObject({ complaints: [], vm: { name: 'vm1', memory_mib: 256 } });
});

test('check-config lists every notice and refusal with its line', async () => {
  const host = await Host.create();
  await host.writeDomain({ devices: "<tpm/>\n<sound model='ich9'/>\n<hostdev/>" });
  const line = lineOf(await readFile(host.config, 'utf8'), '<tpm');
  const { code, stdout } = await host.run(`check-config ${host.config}`);
  expect(code).toBe(2);
  for (const start of [`${line}: <tpm>`, `${line + 1}: notice: <sound`, `${line + 2}: <hostdev>`])
    expect(stdout).toContain(`${host.config}:${start}`);
  const json = await host.run(`check-config ${host.config} --json`);
  const { complaints, notices } = JSON.parse(json.stdout) as Record<'complaints' | 'notices', unknown[]>;
  expect(complaints).toMatchObject([{ line }, { line: line + 2 }]);
  expect([...complaints, ...notices]).toHaveLength(stdout.split('\n').length);
  expect(await host.run('check-config /nowhere.xml')).toMatchObject({ code: 2 });
  expect(await host.run('check-config')).toMatchObject({ code: 3 });
});

test('start resolves host-model in memory and logs the notices of check-config', async () => {
  const host = await Host.create();
  await host.writeDomain({ devices: "<sound model='ich9'/>" });
  const text = (await readFile(host.config, 'utf8')).replace('<os>', "<cpu mode='host-model'/><os>");
  await writeFile(host.config, text);
  const { stdout } = await host.run(`check-config ${host.config} --json`);
  const { vm, notices } = JSON.parse(stdout) as { vm: { cpu: string }; notices: Finding[] };
  expect(textOf(notices)).toMatch(/resolved CPU mode 'host-model'[^]*<sound/);
  expect(await host.run('start')).toMatchObject({ code: 0 });
  const log = (await readFile(host.paths.log, 'utf8')).split('\n').slice(0, notices.length);
  expect(log.map((entry): unknown => JSON.parse(entry))).toMatchObject(
    notices.map(({ line, text: msg }) => ({ config: host.config, line, msg })),
  );
  expect(JSON.parse(await readFile(host.paths.spec, 'utf8'))).toMatchObject({ machine: { cpu: vm.cpu } });
  expect(await readFile(host.config, 'utf8')).toBe(text);
});

/** Adds QEMU arguments to the domain XML. */
async function addArguments(host: Host, ...words: readonly string[]): Promise<void> {
  const text = await readFile(host.config, 'utf8');
  const list = words.map((word) => `<qemu:arg value='${word}'/>`).join('');
  const namespace = "xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'";
  await writeFile(
    host.config,
    text.replace('</domain>', `<qemu:commandline ${namespace}>${list}</qemu:commandline></domain>`),
  );
}

test('QEMU arguments need the parameter or the option', async () => {
  const host = await Host.create();
  await addArguments(host, '-device', 'i6300esb', '-fw_cfg', 'name=opt/role,string=a b');
  const allowed = { OCF_RESKEY_allow_qemu_commandline: 'true' };
  for (const action of ['validate-all', 'start']) {
    const refused = await host.run(action, { OCF_CHECK_LEVEL: '10' });
    expect(refused).toMatchObject({ code: 2 });
    expect(refused.reason).toContain('set allow_qemu_commandline=true');
    expect(await host.run(action, { ...allowed, OCF_CHECK_LEVEL: '10' })).toMatchObject({ code: 0 });
  }
  const spec = JSON.parse(await readFile(host.paths.spec, 'utf8')) as { machine: unknown };
  expect(spec.machine).toMatchObject({
    qemu_arguments: ['-device', 'i6300esb', '-fw_cfg', 'name=opt/role,string=a b'],
  });

  const checked = await host.run(`check-config ${host.config} --allow-qemu-commandline`);
  expect(checked.code).toBe(0);
  expect(checked.stdout).toContain("  arguments    -device i6300esb -fw_cfg 'name=opt/role,string=a b'");
  expect(await host.run(`check-config ${host.config}`)).toMatchObject({ code: 2 });
  const output = join(host.folder, 'imported.xml');
  const imported = await host.run(`import ${host.config} ${output} --allow-qemu-commandline`);
  expect(imported.code).toBe(0);
  expect(imported.stdout).toContain(' allow_qemu_commandline=true promotable');
  expect(await host.run(`import ${host.config} ${output} --force`)).toMatchObject({ code: 2 });
});

test('an argument that bypasses output commit is always refused', async () => {
  const host = await Host.create();
  await addArguments(host, '-netdev', 'user,id=net1');
  const allowed = { OCF_RESKEY_allow_qemu_commandline: 'true' };
  const refused = await host.run('start', allowed);
  expect(refused).toMatchObject({ code: 2 });
  expect(refused.reason).toContain('[qemu:arg] -netdev is not allowed: remove it; write an [interface');
});

test('the example script has the recommended operations', async () => {
  const script = await readFile(new URL('../../ocf/examples/create.sh', import.meta.url), 'utf8');
  const operations = advice
    .filter(({ name }) => ['start', 'stop', 'promote', 'demote', 'monitor', 'reload-agent'].includes(name))
    .map(({ name, interval, timeout, role, depth, on_fail }) => {
      const options = Object.entries({ interval, timeout, role, OCF_CHECK_LEVEL: depth, 'on-fail': on_fail });
      return [
        'op',
        name,
        ...options.flatMap(([key, value]) => (value === undefined ? [] : `${key}=${value}`)),
      ].join(' ');
    });
  const lines = [
    'pcs resource create vm1 ocf:kemari:vm',
    'config=/etc/kemari/vm1.xml',
    "sync_address='n1:10.77.2.1;n2:10.77.2.2'",
    ...operations,
    'promotable promoted-max=1 interleave=true resource-stickiness=INFINITY notify=false priority=1',
  ];
  expect(script).toContain(lines.join(' \\\n  '));
});
