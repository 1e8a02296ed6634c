import { expect, test } from 'vitest';
import { parseUsage } from './usage.js';

const line = (name: string, ticks: string, pss_kib = 0, plain = 0) =>
  `${plain} ${pss_kib} 42 (${name}) S 1 1 1 0 -1 0 0 0 0 0 ${ticks} 20 0 1 0`;

test('usage is summed by component', () => {
  const { cpu_seconds, memory_mib } = parseUsage(
    [
      line('qemu-system-x86', '100 100 0 0', 2048),
      line('qemu-system-x86', '50 50 0 0', 1024),
      line('qemu-system-x86', '25 25 0 0', 512, 1),
      line('kemari-engine', '0 25 0 0'),
      line('kemari', '50 0 25 0'),
      line('pacemaker-execd', '100 0 200 200'),
      line('corosync', '0 100 0 0'),
      line('a (b) c', '900 900 0 0', 4096),
    ].join('\n'),
  );
  expect(cpu_seconds).toEqual({
    qemu: 3,
    plain: 0.5,
    engine: 0.25,
    supervisor: 0.75,
    actions: 4,
    cluster: 2,
  });
  expect(memory_mib).toEqual({ qemu: 3, plain: 0.5, engine: 0, supervisor: 0, actions: 0, cluster: 0 });
});
