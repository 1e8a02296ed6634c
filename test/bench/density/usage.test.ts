import { expect, test } from 'vitest';
import { parsePrivateMib, parseProcess, type Process } from './processes.js';
import { cpuSeconds, usageOf } from './usage.js';

/** `command` begins with the process's name. */
function process(pid: number, parent: number, command: string, own_s = 0, reaped_s = 0): Process {
  const [name = '', ...args] = command.split(' ');
  return { pid, parent, name, args, own_s, reaped_s };
}

const NONE = usageOf(() => 0);
const INIT = process(10, 1, 'boot.sh /bin/bash boot.sh n1');

test('a process status has the CPU time of the process and of its reaped children', () => {
  const stat = '42 (a (b) c) S 7 1 1 0 -1 0 0 0 0 0 100 25 200 50 20 0 1 0\n';
  expect(parseProcess(stat, 'a\0--b\0')).toEqual({
    ...{ pid: 42, parent: 7, name: 'a (b) c', args: ['a', '--b'] },
    ...{ own_s: 1.25, reaped_s: 2.5 },
  });
});

test('CPU time is summed by part, for all hosts or for one node', () => {
  const processes = [
    INIT,
    process(11, 10, 'kemari kemari supervise /run/kemari/vm1', 1, 2),
    process(12, 11, 'kemari-engine', 3),
    process(13, 12, 'qemu-system-x86', 4),
    process(14, 10, 'pacemaker-execd', 5, 6),
    process(20, 1, 'boot.sh /bin/bash boot.sh n2'),
    process(21, 20, 'corosync', 7),
    process(22, 20, 'libvirtd', 8),
    process(30, 1, 'kemari kemari witness', 9),
  ];
  const n1 = { supervisors: 1, children: 2, engines: 3, qemu: 4, cluster: 5, actions: 6 };
  expect(cpuSeconds(processes, 'n1')).toEqual({ ...NONE, ...n1 });
  expect(cpuSeconds(processes)).toEqual({ ...n1, cluster: 12, libvirt: 8, witness: 9 });
});

test.for([
  ['pacemaker-execd', 'kemari kemari monitor', 'actions'],
  ['kemari kemari supervise /run/kemari/vm1', 'kemari kemari check-start vm1', 'children'],
  ['pacemaker-fence', 'fence_lab', 'cluster'],
] as const)('a child of %s counts in the same part before and after its exit', ([parent, child, part]) => {
  const running = [process(11, 10, parent), process(12, 11, child, 1), process(13, 12, 'crm_mon', 2)];
  expect(cpuSeconds([INIT, ...running])).toEqual({ ...NONE, [part]: 3 });
  expect(cpuSeconds([INIT, process(11, 10, parent, 0, 3)])).toEqual({ ...NONE, [part]: 3 });
});

test("a detached process counts, but pcsd and the benchmark's own commands do not", () => {
  const processes = [
    { ...INIT, reaped_s: 1 },
    process(11, 10, 'attrd_updater', 2),
    process(12, 10, 'pcsd', 50, 50),
    process(13, 12, 'python3', 50),
    process(14, 0, 'nsenter'),
    process(15, 14, 'kemari kemari status', 50),
  ];
  expect(cpuSeconds(processes)).toEqual({ ...NONE, children: 3 });
});

test('private memory is the anonymous pages outside guest RAM', () => {
  const mapping = (size_mib: number, anonymous_mib: number, flags: string) =>
    `7f00-7f80 rw-p 00000000 00:00 0\nSize: ${size_mib * 1024} kB\nKernelPageSize: 4 kB\nRss: ${size_mib * 1024} kB\n` +
    `Anonymous: ${anonymous_mib * 1024} kB\nAnonHugePages: 0 kB\nVmFlags: ${flags} \n`;
  const smaps = [
    mapping(128, 90, 'rd wr dc hg'),
    mapping(128, 0, 'rd wr sh'),
    mapping(128, 5, 'rd wr'),
    mapping(16, 2, 'rd wr dc hg'),
  ];
  expect(parsePrivateMib(smaps.join(''), 128)).toBe(7);
});
