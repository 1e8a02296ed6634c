import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { execa } from 'execa';
import { expect, onTestFinished, test } from 'vitest';
import { hostProbes, type HostProbes } from '../../src/host/probes.js';
import { DEFAULT_EMULATOR, queryCpus } from '../../src/host/qemu.js';
import { inLatestVersion } from '../domain/domains.js';
import { atImport, atStart, domainText, lineOf, textOf } from './fixture.js';

const host = hostProbes();
/** The domain states its hardware version, so import does not select one. */
const withMachine = (attribute: string) =>
  inLatestVersion(domainText('machine-alias')).replace(/machine='\w+'/, attribute);
/** Import also writes the PCI addresses of this domain. */
const ADDRESSES = { line: lineOf(withMachine(''), '<devices') };

test.each([
  ["machine='q35'", 'q35'],
  ["machine='pc'", 'pc'],
  ['', 'pc'],
  ["machine='pc-q35-rhel99.4.0'", 'q35'],
  ["machine='pc-i440fx-rhel7.99.0'", 'pc'],
  ["machine='pc-q35-nonesuch'", 'q35'],
  ["machine='pc-i440fx-99.0'", 'pc'],
  ["machine='pc-0.12'", 'pc'],
])('import pins "%s" to the installed version of %s', async (attribute, alias) => {
  const { stdout } = await execa(DEFAULT_EMULATOR, ['-machine', 'help']);
  const expected = new RegExp(`^${alias} .*alias of ([^)]+)`, 'm').exec(stdout)?.[1] ?? 'no alias';
  const text = withMachine(attribute);
  const { vm, changes } = await atImport(text, host);
  expect(vm?.machine).toBe(expected);
  expect(changes).toMatchObject([{ line: lineOf(text, '<type') }, ADDRESSES]);
  expect(textOf(changes)).toContain(expected);
});

test('import keeps an older machine type that QEMU has', async () => {
  expect(await atImport(withMachine("machine='pc-q35-6.2'"), host)).toMatchObject({
    vm: { machine: 'pc-q35-6.2' },
    changes: [ADDRESSES],
  });
});

test('import replaces a missing emulator', async () => {
  const { vm, changes } = await atImport(domainText('emulator-rhel'), host);
  expect(vm?.emulator).toBe(DEFAULT_EMULATOR);
  expect(textOf(changes)).toContain('/usr/libexec/qemu-kvm');
});

test('host-model resolves to a model that QEMU starts with every feature enforced', async () => {
  const text = domainText('cpu-host-model').replace("type='kvm'", "type='qemu'");
  const { vm, output } = await atImport(text, host);
  expect(output).not.toContain('host-model');
  expect((await atStart(text, host)).vm?.cpu).toBe(vm?.cpu ?? 'refused');
  const options = ['-accel', 'tcg', '-S', '-nodefaults', '-display', 'none', '-monitor', 'stdio'];
  const qemu = await execa(DEFAULT_EMULATOR, [...options, '-cpu', `${vm?.cpu ?? ''},enforce`], {
    input: 'quit\n',
  });
  expect(qemu.stderr).toBe('');
});

test("under KVM, host-model keeps the host's vendor, its mitigations and the explicit flags", async () => {
  const model = (name: string, vendor: string, flags: string) => ({
    name,
    vendor,
    features: new Set(flags.split(' ')),
  });
  const cpus: HostProbes['cpus'] = () =>
    Promise.resolve({
      accelerator: 'kvm',
      maximum: model('max', 'AMD', 'lm aes avx fma ibpb ssbd'),
      runnable: [
        model('Old', 'AMD', 'lm'),
        model('Foreign', 'Intel', 'lm aes avx'),
        model('Only32', 'AMD', 'aes avx fma'),
        model('Best', 'AMD', 'lm aes'),
      ],
    });
  const text = domainText('cpu-host-model').replace(
    /<cpu .*/,
    "<cpu mode='host-model'><feature policy='disable' name='ssbd'/></cpu>",
  );
  expect((await atStart(text, { ...host, cpus })).vm?.cpu).toBe('Best,svm=off,vmx=off,ssbd=off,ibpb=on');
});

test("a model keeps its own vendor, although KVM gives it the host's", async () => {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-vendor-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const emulator = join(folder, 'qemu');
  const underKvm = `${DEFAULT_EMULATOR} \${*/accel=kvm/accel=tcg} >$0.out; sed s/GenuineIntel/AuthenticAMD/g $0.out`;
  const script = `#!/bin/bash\ncase $* in *accel=kvm*) ${underKvm};; *) exec ${DEFAULT_EMULATOR} "$@";; esac\n`;
  await writeFile(emulator, script, { mode: 0o755 });
  const { maximum, runnable } = await queryCpus(emulator, true, () => Promise.resolve('kvm'));
  expect(maximum.vendor).toBe('AuthenticAMD');
  expect(runnable.find(({ name }) => name === 'Conroe-v1')?.vendor).toBe('GenuineIntel');
});

test.each(['/nowhere/qemu', '/bin/true', '/bin/false'])(
  'host-model with emulator %s is refused',
  async (path) => {
    const text = domainText('cpu-host-model').replace('<devices>', `<devices><emulator>${path}</emulator>`);
    expect(textOf((await atStart(text, host)).refusals)).toContain(`failed to query <emulator> ${path}`);
  },
);

test('a domain with explicit settings starts without any probe', async () => {
  const forbidden = new Proxy(host, { get: (_, name) => expect.fail(`probed ${String(name)}`) });
  expect((await atStart(domainText('nic-e1000e'), forbidden)).refusals).toEqual([]);
});
