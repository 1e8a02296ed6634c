import { mkdir, readFile, readdir, rm, stat, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { execa } from 'execa';
import { expect, inject, test } from 'vitest';
import { Host } from '../fixtures/host.js';
import { domainText, lineOf } from '../resolve/fixture.js';

const virtManager = fileURLToPath(new URL('../fixtures/virt-manager.xml', import.meta.url));

test('import writes an accepted domain and prints the next steps', async () => {
  const host = await Host.create();
  const output = join(host.folder, 'db.xml');
  const { code, stdout } = await host.run(`import ${virtManager} ${output}`);
  expect([code, stdout]).toEqual([0, expect.stringContaining(`wrote ${output}\n`)]);
  const lines = (await readFile(virtManager, 'utf8')).split('\n');
  const at = (what: string): string =>
    `  ${virtManager}:${lines.findIndex((line) => line.includes(what)) + 1}: `;
  for (const message of [
    `${at('<graphics')}<graphics type='spice'>: served as VNC`,
    `${at("<model type='virtio' heads")}<model type='virtio' heads='1'>: the guest gets a standard VGA`,
    `${at('<memballoon')}<memballoon model='virtio'>: `,
    `  scp -p ${output} root@OTHER-NODE:${output}`,
    `  pcs resource create db ocf:kemari:vm config=${output} promotable`,
  ])
    expect(stdout).toContain(message);
  const checked = await host.run(`check-config ${output} --json`);
  expect(JSON.parse(checked.stdout)).toMatchObject({
    complaints: [],
    vm: {
      uuid: '0b6c8a52-7c2b-4e0f-9d5e-0a1b2c3d4e5f',
      memory_mib: 2048,
      vcpus: 2,
      machine: 'pc-q35-7.2',
      cpu: 'Skylake-Server-IBRS,svm=off,vmx=off',
      interfaces: [{ mac: '52:54:00:5c:21:07', bridge: 'br0', model: 'virtio' }],
      rng: { source: 'urandom' },
      video: { memory_mib: 16 },
      vnc: { address: '127.0.0.1' },
    },
  });
  expect((await host.run(`import ${virtManager} ${output}`)).reason).toContain('already exists');
  // The parent of this path is a file.
  const { reason } = await host.run(`import ${virtManager} ${output}/vm1.xml`);
  expect(reason).toContain('failed to write');
  // Exactly one of several concurrent imports writes the file.
  const contested = join(host.folder, 'contested.xml');
  const codes = await Promise.all(
    [1, 2, 3].map(async () => (await host.run(`import ${virtManager} ${contested}`)).code),
  );
  expect(codes.filter((one) => one === 0)).toHaveLength(1);
  expect(await host.run(`import ${virtManager} ${output} --force`)).toMatchObject({ code: 0 });
  // A second import changes nothing.
  const again = await host.run(`import ${output} ${join(host.folder, 'again.xml')}`);
  expect(again.stdout).not.toContain('Changes:');
  expect(await readFile(join(host.folder, 'again.xml'), 'utf8')).toBe(await readFile(output, 'utf8'));
});

test('import keeps a refused device and reports it', async () => {
  const host = await Host.create();
  const input = join(host.folder, 'diskful.xml');
  const text = (await readFile(virtManager, 'utf8')).replace(
    '<devices>',
    "<devices><disk type='file' device='disk'><driver type='vmdk'/><source file='/d.qcow2'/><target dev='vda'/></disk>",
  );
  await writeFile(input, text);
  const output = join(host.folder, 'out.xml');
  const { code, stdout } = await host.run(`import ${input} ${output}`);
  expect(code).toBe(2);
  expect(stdout).toContain('The VM cannot run yet');
  expect(stdout).toContain(`${input}:${lineOf(text, 'vmdk')}: <driver type='vmdk'> is not supported`);
  expect(stdout).not.toContain('pcs resource create');
  expect(await readFile(output, 'utf8')).toContain('<disk ');
  await rm(output);
});

test('import lists the disks that both nodes need', async () => {
  const host = await Host.create();
  const input = fileURLToPath(new URL('../fixtures/virt-install.xml', import.meta.url));
  const { code, stdout } = await host.run(`import ${input} ${join(host.folder, 'web.xml')}`);
  expect(code).toBe(0);
  for (const store of ['/dev/vg0/web', '/srv/images/web-data.img'])
    expect(stdout).toContain(
      `\nBoth nodes must reach the same disk at ${store}, or have a copy each (disk_mode=replicated).\n`,
    );
});

test('import proposes replication for an image on a local file system', async () => {
  const { host, run } = await importer('');
  const image = join(host.folder, 'vda.img');
  await writeFile(image, Buffer.alloc(4096));
  await writeFile(host.config, domainText('machine-alias').replace('/srv/kemari/vm2.img', image));
  const { code, stdout } = await run();
  expect(code).toBe(0);
  expect(stdout).toContain(`${image} is on a local file system`);
  expect(stdout).toMatch(/pcs resource create .* disk_mode=vda:replicated /);
});

test.for(['raw', 'qcow2'])('import prints a command that creates a blank %s image', async (format) => {
  const { host, run } = await importer('');
  const image = join(host.folder, 'my images', 'vda.img');
  await mkdir(dirname(image));
  await execa('qemu-img', ['create', '-f', format, image, '20G']);
  const domain = domainText('machine-alias').replace('/srv/kemari/vm2.img', image);
  await writeFile(host.config, domain.replace("type='raw'", `type='${format}'`));
  const command = /^ {2}(mkdir .*)$/m.exec((await run()).stdout)?.[1] ?? '';
  await rm(dirname(image), { recursive: true });
  await execa('sh', ['-ec', command]);
  const { stdout } = await execa('qemu-img', ['info', '--output=json', image]);
  expect(JSON.parse(stdout)).toMatchObject({ format, 'virtual-size': 20 * 2 ** 30 });
  expect((await stat(image)).mode & 0o777).toBe(0o600);
});

test('import quotes paths for the shell and prints a valid resource id', async () => {
  const host = await Host.create();
  const input = join(host.folder, 'nine.xml');
  const text = await readFile(virtManager, 'utf8');
  await writeFile(input, text.replace('<name>db</name>', '<name>9db</name>'));
  const output = join(host.folder, "the owner's", 'nine.xml');
  await mkdir(dirname(output));
  // Host.run would split this path at the space.
  const imported = await execa(process.execPath, [inject('kemari'), 'import', input, output]);
  const command = imported.stdout.slice(imported.stdout.indexOf('  pcs resource create '));
  const { stdout } = await execa('sh', ['-c', `pcs() { printf '%s\\n' "$@"; }\n${command}`]);
  expect(stdout.split('\n').slice(0, 5)).toEqual([
    'resource',
    'create',
    'vm-9db',
    'ocf:kemari:vm',
    `config=${output}`,
  ]);
  const copy = /^ {2}scp -p .*$/m.exec(imported.stdout)?.[0] ?? '';
  const copied = await execa('sh', ['-c', `scp() { printf '%s\\n' "$@"; }\n${copy}`]);
  expect(copied.stdout.split('\n')).toEqual(['-p', output, `root@OTHER-NODE:${output}`]);
});

test.each([
  ['Windows 10 (prod)', 'Windows-10-prod'],
  ['büro', 'buro'],
  ['db+clone', 'db-clone'],
  ['../db', 'db'],
  ['本番', 'dump'],
])('import accepts the domain name %s and proposes the resource %s', async (name, resource) => {
  const host = await Host.create();
  const [input, output] = [join(host.folder, 'dump.xml'), join(host.folder, 'out.xml')];
  const text = await readFile(virtManager, 'utf8');
  await writeFile(input, text.replace('<name>db</name>', `<name>${name}</name>`));
  const { stdout } = await execa(process.execPath, [inject('kemari'), 'import', input, output]);
  expect(stdout).toContain(`pcs resource create ${resource} ocf:kemari:vm`);
  expect(await readFile(output, 'utf8')).toContain(`<name>${name}</name>`);
});

test('a failed write keeps the existing file', async () => {
  const host = await Host.create();
  const output = join(host.folder, 'there', 'vm.xml');
  await mkdir(dirname(output));
  await writeFile(output, 'what was there');
  // With a file size limit of zero, every write fails.
  const limited = 'ulimit -f 0 && exec "$@"';
  const importing = [process.execPath, inject('kemari'), 'import', virtManager, output, '--force'];
  const died = await execa('bash', ['-c', limited, 'bash', ...importing], { reject: false });
  expect(died.failed).toBe(true);
  expect(await readFile(output, 'utf8')).toBe('what was there');
  await execa(process.execPath, importing.slice(1));
  expect(await readFile(output, 'utf8')).toContain('<name>db</name>');
  expect(await readdir(dirname(output))).toEqual(['vm.xml']);
});

/** Prepares a host whose config file holds the given domain. */
async function importer(content: string | Buffer) {
  const host = await Host.create();
  const output = join(host.folder, 'out.xml');
  await writeFile(host.config, content);
  return {
    host,
    output,
    run: (...options: string[]) => host.run(['import', ...options, host.config, output].join(' ')),
  };
}

test('one run reports all changes and problems with the original lines, and the options solve them', async () => {
  const text = domainText('import-line-numbers')
    .replace(/<uuid>.*/, '')
    .replace(/<mac .*/, '')
    .replace("type='bridge'", "type='network'")
    .replace("bridge='br0'", "network='undefined-network'")
    .replace('</devices>', '<tpm>\n</tpm>\n<hostdev/>\n<vsock/>\n</devices>');
  const { host, output, run } = await importer(text);
  const at = (part: string) => `${host.config}:${lineOf(text, part)}: `;
  const refused = await run('--drop tpm');
  expect(refused.code).toBe(2);
  for (const line of [
    `${at('<domain')}generated UUID`,
    `${at('<interface')}generated MAC address 52:54:00:`,
    `${at('<interface')}network 'undefined-network'`,
    `${host.config}:32: <model type='qxl' ram='65536'>`,
    `${at('<tpm')}removed <tpm> (--drop tpm): the guest loses its TPM`,
    `${at('<hostdev')}<hostdev> is not supported`,
    `${at('<vsock')}<vsock> is not supported`,
  ])
    expect(refused.stdout).toContain(line);
  expect(await run('--force --bridge br0 --drop TPM,vsock --drop hostdev')).toMatchObject({ code: 0 });
  expect(await readFile(output, 'utf8')).not.toMatch(/tpm|vsock|hostdev/);
});

test.each([
  ['--drop tmp', 'use one of tpm, '],
  ['--bridge a/b', 'invalid --bridge'],
  ['--bridge a --bridge b', 'NETWORK=NAME'],
  ['--bridge --force', 'see kemari import --help'],
])('import %s is a usage error and writes nothing', async (options, reason) => {
  const { output, run } = await importer(domainText('no-uuid'));
  const result = await run(options);
  expect([result.code, result.reason]).toEqual([3, expect.stringContaining(reason)]);
  await expect(stat(output)).rejects.toThrow('ENOENT');
});

test('a password is not printed, and its file is private', async () => {
  const { output, run } = await importer(
    domainText('import-line-numbers').replace(
      '</devices>',
      "<graphics type='vnc' passwd='s3same'/></devices>",
    ),
  );
  for (const stale of [output, `${output}.new`]) await writeFile(stale, '', { mode: 0o644 });
  expect(JSON.stringify(await run('--force'))).not.toContain('s3same');
  expect(await readFile(output, 'utf8')).toContain('s3same');
  expect((await stat(output)).mode & 0o777).toBe(0o600);
});

test.each([
  ['UTF-8', (text: string) => Buffer.from(`\uFEFF${text}`)],
  ['UTF-16', (text: string) => Buffer.from(`\uFEFF${text}`, 'utf16le')],
  ['UTF-16BE', (text: string) => Buffer.from(text, 'utf16le').swap16()],
  ['ISO-8859-1', (text: string) => Buffer.from(text, 'latin1')],
])('import converts %s with CRLF to UTF-8', async (encoding, encode) => {
  const text = `<?xml version="1.0" encoding="${encoding}"?>\n${domainText('machine-alias').replace('vm2.img', 'büro.img')}`;
  const { output, run } = await importer(encode(text.replaceAll('\n', '\r\n')));
  expect((await run()).stdout).toContain(`:${lineOf(text, '<type')}: pinned machine alias`);
  expect(await readFile(output, 'utf8')).toMatch(/encoding="UTF-8"[^]*büro\.img/);
});

test('import mentions adopt, and does not ask for the base of a local overlay on the other node', async () => {
  const { host, run } = await importer('');
  const base = join(host.folder, 'cloud.img');
  const image = join(host.folder, 'vda.qcow2');
  await execa('qemu-img', ['create', '-f', 'raw', base, '1M']);
  await execa('qemu-img', ['create', '-f', 'qcow2', '-b', base, '-F', 'raw', image]);
  const domain = domainText('machine-alias').replace('/srv/kemari/vm2.img', image);
  await writeFile(host.config, domain.replace("type='raw'", "type='qcow2'"));
  const { stdout } = await run();
  expect(stdout).toContain('kemari adopt ');
  expect(stdout).not.toContain(`identical ${base}`);
});
