// The engine and QEMU accept the hardware that the reader derives from each fixture.
import { expect } from 'vitest';
import { fixture, fixtureNames, inLatestVersion, inspect } from '../../domain/domains.js';
import { ENGINE, NVRAM_TEMPLATE, startQemu } from '../../domain/start-qemu.js';
import { testWith } from '../../fixtures/prerequisites.js';

/** These name a CPU model or machine type that Debian's QEMU lacks. */
const UNAVAILABLE = ['cpu-unknown.xml', 'machine-unknown.xml', 'machine-rhel.xml'];

const test = testWith('root', ENGINE, NVRAM_TEMPLATE);
const names = ['', 'dumps/', 'assigned/', 'devices/', 'defaults/'].flatMap((folder) => fixtureNames(folder));

for (const name of names.filter((one) => !UNAVAILABLE.includes(one) && !one.includes('.libvirt.'))) {
  // test/domain/cases.test.ts checks which fixtures are refused.
  const { vm } = inspect(name.startsWith('defaults/') ? inLatestVersion(fixture(name)) : fixture(name));
  if (!vm) continue;
  test(`QEMU starts with ${name}`, async () => {
    expect(await startQemu(vm)).toMatchObject({ role: 'primary', state: 'solo' });
  });
}
