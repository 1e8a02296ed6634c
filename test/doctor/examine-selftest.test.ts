import { expect, test } from 'vitest';
import { examineSelftest } from '../../src/doctor/examine-selftest.js';

const current = { qemu: '10.0.2 (Debian 1)', kernel: '6.12.1 #1' };
const last = { emulator: '/bin/qemu', accel: 'kvm', passed_at: '2026-05-01T10:00:00.000Z', ...current };
const evidence = { emulator: '/bin/qemu', config: '/etc/kemari/my vm.xml', current };

test('an unchanged host needs no new selftest', () => {
  expect(examineSelftest('n1', { ...evidence, last })).toEqual({
    about: 'selftest on n1',
    verdict: 'good',
    says: '/bin/qemu and this kernel passed on 2026-05-01',
  });
});

test.for([
  [undefined, 'no pass is recorded for /bin/qemu'],
  [{ ...last, qemu: '10.0.2 (Debian 0)' }, '/bin/qemu has changed since the last pass on 2026-05-01'],
  [{ ...last, kernel: '6.12.1 #0' }, 'the kernel has changed since the last pass on 2026-05-01'],
  [
    { ...last, qemu: '', kernel: '' },
    '/bin/qemu and the kernel have changed since the last pass on 2026-05-01',
  ],
] as const)('a note says: $1', ([earlier, says]) => {
  expect(examineSelftest('n1', { ...evidence, last: earlier })).toMatchObject({
    ...{ verdict: 'good', note: true, says },
    remedy: "kemari selftest '/etc/kemari/my vm.xml'",
  });
});
