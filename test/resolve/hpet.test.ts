import { expect, test } from 'vitest';
import { hostProbes, type HostProbes } from '../../src/host/probes.js';
import { DEFAULT_EMULATOR } from '../../src/host/qemu.js';
import { atStart, domainText, textOf } from './fixture.js';

const host = hostProbes();
const withoutHpet: HostProbes = {
  ...host,
  capabilities: () =>
    Promise.resolve({
      machines: [],
      cpu_models: new Set(),
      cpu_properties: new Set(),
      devices: new Set<string>(),
    }),
};
const withClock = (clock: string): string =>
  domainText('machine-rhel').replace('<devices>', `${clock}<devices>`);

test("the probe finds the HPET of Debian's QEMU, and the domain keeps it", async () => {
  expect((await host.capabilities(DEFAULT_EMULATOR)).devices).toContain('hpet');
  expect((await atStart(withClock(''), host)).vm?.hpet).toBe(true);
});

test.each(['', "<clock offset='utc'/>", "<clock offset='utc'><timer name='hpet'/></clock>"])(
  'a QEMU without HPET changes only the HPET of a domain with "%s"',
  async (clock) => {
    const { vm, notices } = await atStart(withClock(clock), withoutHpet);
    expect(vm).toEqual({ ...(await atStart(withClock(clock), host)).vm, hpet: false });
    expect(textOf(notices)).toContain('disabled the HPET');
  },
);

test('an explicit HPET is never removed', async () => {
  const text = withClock("<clock offset='utc'><timer name='hpet' present='yes'/></clock>");
  expect((await atStart(text, withoutHpet)).vm?.hpet).toBe(true);
});
