// The filters here are stand-ins. The host's copies differ from them in the ways in which libvirtd 9.0 rewrites a file.
import { expect, test } from 'vitest';
import { atImport, atStart, domainText, hostWithoutQemu, textOf } from './fixture.js';

const DOMAIN = domainText('cases/nwfilter');
const UUID = '<uuid>0c1d2e3f-4a5b-4c6d-8e7f-9a0b1c2d3e4f</uuid>';
const [OUTER, INNER] = ['/etc/libvirt/nwfilter/clean-traffic.xml', '/etc/libvirt/nwfilter/inner.xml'];
const STANDARD = {
  '/usr/share/libvirt/nwfilter/clean-traffic.xml':
    "<filter name='clean-traffic'><!-- note --><filterref filter='inner'/></filter>",
  '/usr/share/libvirt/nwfilter/inner.xml':
    "<filter name='inner' chain='ipv6'><rule direction='out' action='drop'><ipv6 match='yes' srcipaddr='2001:DB8::1'/></rule></filter>",
};
const REWRITTEN: Readonly<Record<string, string>> = {
  [OUTER]: `<filter name='clean-traffic' chain='root'>${UUID}<filterref filter='inner'/></filter>`,
  [INNER]: `<filter name='inner' chain='ipv6' priority='-600'>${UUID}<rule action='drop' direction='out' priority='500'><ipv6 srcipaddr='2001:db8::1'/></rule></filter>`,
};

test.each([
  ['unedited filters', { ...STANDARD, ...REWRITTEN }],
  ['no libvirt', {}],
])('a host with %s imports the filter', async (_, files) => {
  const { vm, notices } = await atImport(DOMAIN, await hostWithoutQemu(files));
  expect(vm?.interfaces[0]?.port?.filter?.name).toBe('clean-traffic');
  expect(textOf(notices)).not.toContain('could not compare');
});

test.each([
  [OUTER, '</filter>', "<filterref filter='allow-ipv6'/></filter>"],
  [INNER, "'drop'", "'accept'"],
  [INNER, "'-600'", "'-900'"],
])('import refuses a change of %s from %s to %s', async (path, from, to) => {
  const host = await hostWithoutQemu({
    ...STANDARD,
    ...REWRITTEN,
    [path]: REWRITTEN[path]?.replace(from, to) ?? '',
  });
  expect(textOf((await atImport(DOMAIN, host)).refusals)).toContain(
    `${path} differs from libvirt's standard filter`,
  );
  expect((await atImport(DOMAIN, host, { drop: ['filterref'] })).refusals).toEqual([]);
  // A file that an earlier release has run must still start.
  expect((await atStart(DOMAIN, host)).refusals).toEqual([]);
});

test('import reports a filter that it cannot compare', async () => {
  const { vm, notices } = await atImport(DOMAIN, await hostWithoutQemu(REWRITTEN));
  expect(vm).toBeDefined();
  expect(textOf(notices)).toContain('lacks clean-traffic.xml');
});
