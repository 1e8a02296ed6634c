import { expect, test } from 'vitest';
import { countEvents } from './trace.js';

const header = (kept: number, written: number) =>
  `# tracer: nop\n#\n# entries-in-buffer/entries-written: ${kept}/${written}   #P:1\n`;
const line = (thread: string, event: string) => `  ${thread}     [000] .....   61.402911: ${event}\n`;
const ioctl = (thread: string, request: string) =>
  line(thread, `sys_ioctl(fd: c, cmd: ${request}, arg: 7ffc0)`);
const [QEMU, ENGINE, VCPU] = ['qemu-system-x86-301', 'kemari-engine-290', 'CPU 0/KVM-305'];
const wait = line(QEMU, 'kemari_srcu: (synchronize_srcu_expedited+0x0/0x30)');
const returned = line(QEMU, 'sys_ioctl -> 0x0');

test('counts each kind of event', () => {
  const lines = [
    ...[ioctl(ENGINE, 'c0606610'), ioctl(ENGINE, 'c018aa06'), ioctl(ENGINE, 'ffffffffc018aa06')],
    ...[ioctl(ENGINE, 'c020aa07'), ioctl(QEMU, 'c018aec0')],
    line(ENGINE, 'kemari_flush: (kvm_flush_remote_tlbs+0x0/0x50 [kvm])'),
    line(VCPU, 'kvm_page_fault: vcpu 0 rip 0xffffffff81000000 address 0x1000 error_code 0x100000006'),
  ];
  expect(countEvents(header(7, 7) + lines.join(''))).toEqual({
    ...{ write_protects: 2, tlb_flushes: 1, scans: 1, nested_faults: 1, srcu_ioctls: 0 },
    ...{ log_clears: 1, minor_faults: 1 },
  });
});

test.each([
  ['one ioctl that waits twice', [ioctl(QEMU, '4040ae79'), wait, wait, returned], 1],
  ['a wait after the ioctl has returned', [ioctl(QEMU, '4040ae79'), returned, wait], 0],
  ['a wait in another thread', [ioctl(VCPU, 'ae80'), wait], 0],
  ['a wait in an ioctl of another driver', [ioctl(QEMU, '400454ca'), wait, returned], 0],
])('attributes SRCU waits: %s', (_, lines, expected) => {
  expect(countEvents(header(1, 1) + lines.join('')).srcu_ioctls).toBe(expected);
});

test('rejects an incomplete trace', () => {
  expect(() => countEvents(header(10, 11))).toThrow('kept 10 of 11 events');
});
