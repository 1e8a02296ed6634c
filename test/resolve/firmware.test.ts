import { expect, test } from 'vitest';
import { atImport, atStart, domainText, hostWith, textOf } from './fixture.js';

const [SMALL, LARGE] = [131_072, 540_672];
const DEFAULT_NVRAM = '/var/lib/libvirt/qemu/nvram/vm2_VARS.fd';

function build(name: string, bytes: number, features: readonly string[]) {
  const image = (part: string) => ({ filename: `/fw/${name}.${part}`, format: 'raw' });
  const machines = features.includes('requires-smm') ? ['pc-q35-*'] : ['pc-q35-*', 'pc-i440fx-*'];
  return {
    [`/fw/${name}.code`]: 'code',
    [`/fw/${name}.vars`]: Buffer.alloc(bytes),
    [`/usr/share/qemu/firmware/${name}.json`]: JSON.stringify({
      'interface-types': ['uefi'],
      mapping: { device: 'flash', executable: image('code'), 'nvram-template': image('vars') },
      targets: [{ architecture: 'x86_64', machines }],
      features,
    }),
  };
}

const installed = {
  '/usr/share/qemu/firmware/10-broken.json': '{',
  ...build('40-enrolled', LARGE, ['secure-boot', 'enrolled-keys', 'requires-smm']),
  ...build('50-secure', LARGE, ['secure-boot', 'requires-smm']),
  ...build('60-plain', LARGE, []),
};

function domain(inside = '', attributes = "firmware='efi'", machine = 'pc-q35-7.2'): string {
  const os = `<os ${attributes}><type machine='${machine}'>hvm</type>${inside}</os>`;
  return domainText('uefi-nvram').replace(/<os[^]*<\/os>/, os);
}

const without = (name: string) => `<firmware><feature enabled='no' name='${name}'/></firmware>`;

test.each([
  ['no constraint', '40-enrolled', domain()],
  ['enrolled-keys=no', '50-secure', domain(without('enrolled-keys'))],
  ['secure-boot=no', '60-plain', domain(without('secure-boot'))],
  ["secure='no'", '60-plain', domain("<loader secure='no'/>")],
  ['SMM off', '60-plain', domain().replace('<acpi/>', "<acpi/><smm state='off'/>")],
  ['i440fx', '60-plain', domain('', "firmware='efi'", 'pc-i440fx-7.2')],
])('autoselection with %s chooses %s', async (_, name, text) => {
  const host = await hostWith(installed);
  const { vm } = await atStart(text, host);
  expect(vm).toMatchObject({
    firmware: `/fw/${name}.code`,
    nvram: { path: DEFAULT_NVRAM, template: `/fw/${name}.vars` },
  });
  const { output, vm: imported } = await atImport(text, host);
  expect(imported).toMatchObject({ firmware: vm?.firmware, nvram: vm?.nvram });
  expect(output.includes('secure="yes"')).toBe(name !== '60-plain');
  // The imported file no longer depends on the descriptors.
  expect((await atStart(output, await hostWith())).vm).toEqual(imported);
});

test('a stateless loader gets neither NVRAM nor an SMM build', async () => {
  const { vm } = await atStart(domain("<loader stateless='yes'/>"), await hostWith(installed));
  expect([vm?.firmware, vm?.nvram]).toEqual(['/fw/60-plain.code', undefined]);
});

test('an empty file in /etc disables a descriptor', async () => {
  const host = await hostWith({ ...installed, '/etc/qemu/firmware/40-enrolled.json': '' });
  expect((await atStart(domain(), host)).vm?.firmware).toBe('/fw/50-secure.code');
});

test('a host without firmware gives one refusal that names the package', async () => {
  const { refusals } = await atStart(domain(), await hostWith());
  expect(textOf(refusals)).toMatch(/^no installed UEFI firmware .*ovmf package.*$/);
});

test('Secure Boot on i440FX is refused with a machine type that works', async () => {
  const [text, host] = [domainText('defaults/advice-secure-boot-i440fx'), await hostWith(installed)];
  expect(textOf((await atStart(text, host)).refusals)).toMatch(
    /^the installed .* needs q35; write machine='pc-q35-7.2'/,
  );
  expect((await atStart(text.replace('pc-i440fx-7.2', 'pc-q35-7.2'), host)).refusals).toEqual([]);
});

test('a host with other firmware is not advised to install the package', async () => {
  const host = await hostWith(build('40-enrolled', LARGE, ['secure-boot']));
  const { refusals } = await atStart(domain(without('secure-boot')), host);
  expect(textOf(refusals)).toMatch(/^no installed UEFI firmware .*; ask for other features/);
});

test('existing variables select the build of their size', async () => {
  const host = await hostWith({
    ...installed,
    ...build('70-small', SMALL, []),
    [DEFAULT_NVRAM]: Buffer.alloc(SMALL),
  });
  expect((await atStart(domain(), host)).vm?.firmware).toBe('/fw/70-small.code');
});

const withLoader = (path: string, secure = 'no', template = '') =>
  domain(
    `<loader readonly='yes' type='pflash' secure='${secure}'>${path}</loader><nvram ${template}>${DEFAULT_NVRAM}</nvram>`,
    '',
  );

test.each([
  ['OVMF_CODE.fd', 'OVMF_VARS.fd', '60-plain', 'no'],
  ['OVMF_CODE.secboot.fd', 'OVMF_VARS.fd', '50-secure', 'yes'],
  ['OVMF_CODE.secboot.fd', 'OVMF_VARS.secboot.fd', '40-enrolled', 'yes'],
])("import replaces another distribution's %s and %s with %s", async (code, vars, name, secure) => {
  const text = withLoader(`/usr/share/edk2/ovmf/${code}`, secure, `template='/usr/share/edk2/ovmf/${vars}'`);
  const { vm, notices } = await atImport(text, await hostWith(installed));
  expect(vm).toMatchObject({ firmware: `/fw/${name}.code`, nvram: { template: `/fw/${name}.vars` } });
  expect(textOf(notices)).toContain(`${DEFAULT_NVRAM} was not found`);
});

test.each([
  ['an autoselected', domain()],
  ['a replaced', withLoader('/usr/share/edk2/ovmf/OVMF_CODE.fd')],
  ['an explicit', withLoader('/fw/60-plain.code')],
])('existing variables are not paired with %s loader of another size', async (_, text) => {
  const host = await hostWith({
    ...installed,
    [DEFAULT_NVRAM]: Buffer.alloc(SMALL),
    '/srv/original.fd': 'code',
  });
  const { vm, refusals } = await atImport(text, host);
  expect(vm).toBeUndefined();
  expect(textOf(refusals)).toMatch(/^.*131072 bytes.* in <loader>$/);
  expect((await atImport(withLoader('/srv/original.fd'), host)).vm?.firmware).toBe('/srv/original.fd');
});

const withoutNvram = (path: string, attributes = '') =>
  domainText('defaults/pflash-no-nvram').replace(/>[^<]*<\/loader>/, ` ${attributes}>${path}</loader>`);

test.each([
  ['an installed', '/fw/60-plain.code', '60-plain'],
  ["another distribution's", '/usr/share/edk2/ovmf/OVMF_CODE.fd', '60-plain'],
  ["another distribution's Secure Boot", '/usr/share/edk2/ovmf/OVMF_CODE.secboot.fd', '40-enrolled'],
])("import gives %s loader libvirt's variable store", async (_, path, name) => {
  expect((await atImport(withoutNvram(path), await hostWith(installed))).vm).toMatchObject({
    firmware: `/fw/${name}.code`,
    nvram: { path: '/var/lib/libvirt/qemu/nvram/elder_VARS.fd', template: `/fw/${name}.vars` },
  });
});

test('a loader gets no variable store at a start, if it is stateless, or if it has no template', async () => {
  const host = await hostWith({ ...installed, '/srv/own.fd': 'code' });
  for (const { vm } of [
    await atStart(withoutNvram('/fw/60-plain.code'), host),
    await atImport(withoutNvram('/fw/60-plain.code', "stateless='yes'"), host),
    await atImport(withoutNvram('/srv/own.fd'), host),
  ])
    expect(vm).toMatchObject({ nvram: undefined });
});
