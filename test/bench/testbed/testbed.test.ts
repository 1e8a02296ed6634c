import { describe, expect, test } from 'vitest';
import { parseRedis, parseWrk } from '../loads.js';
import { parseReplayed, parseStateTimes, parseUsage } from './engine.js';
import { specOf, SMALL } from './machine.js';
import { plainCommand } from './plain-command.js';

describe('the unprotected guest', () => {
  // Matches the output of native/src/guest/qemu/command/mod.rs.
  const guarded = [
    ...['/usr/bin/qemu-system-x86_64', '-name', 'guest=small,debug-threads=on', '-smp', '2', '-m', '256M'],
    ...['-object', 'memory-backend-file,id=ram,size=256M,share=on,mem-path=/proc/self/fd/12'],
    ...['-append', 'console=ttyS0 kemari.ip=10.77.3.10/24 quiet'],
    ...['-netdev', 'tap,id=net0,fd=13,vhost=off'],
    ...['-device', 'virtio-net-pci,netdev=net0,romfile=,ioeventfd=off,mac=52:54:00:6b:00:0a'],
    ...['-chardev', 'stdio,id=console,signal=off', '-serial', 'chardev:console'],
    ...['-chardev', 'socket,id=talk,fd=14', '-chardev', 'udp,id=orders,host=127.0.0.1,port=9,mux=on'],
    ...['-qmp', 'chardev:talk', '-qmp', 'chardev:orders'],
    ...['-incoming', 'defer', '-only-migratable', '-S'],
  ];
  const machine = {
    ...{ tap: 'psmall', mac: '52:54:00:6b:00:0b', address: '10.77.3.11' },
    ...{ console_log: '/tmp/console' },
  };

  test('uses the protected command line with its own TAP device and address', () => {
    expect(plainCommand(guarded, machine)).toEqual([
      ...['/usr/bin/qemu-system-x86_64', '-name', 'guest=small,debug-threads=on', '-smp', '2', '-m', '256M'],
      ...['-object', 'memory-backend-memfd,id=ram,size=256M,share=on'],
      ...['-append', 'console=ttyS0 kemari.ip=10.77.3.11/24 quiet'],
      ...['-netdev', 'tap,id=net0,ifname=psmall,script=no,downscript=no,vhost=off'],
      ...['-device', 'virtio-net-pci,netdev=net0,romfile=,ioeventfd=on,mac=52:54:00:6b:00:0b'],
      ...['-chardev', 'file,id=console,path=/tmp/console', '-serial', 'chardev:console'],
      '-only-migratable',
    ]);
  });

  test('keeps the guest agent channel, and gives every virtio device ioeventfds', () => {
    const more = ['-device', 'virtio-serial-pci,ioeventfd=off', '-chardev', 'socket,id=guest-agent,fd=20'];
    expect(plainCommand([...guarded, ...more], machine).slice(-4)).toEqual([
      '-device',
      'virtio-serial-pci,ioeventfd=on',
      '-chardev',
      'null,id=guest-agent',
    ]);
  });

  test('rejects an unexpected command line', () => {
    const other = guarded.map((word) => word.replace('tap,', 'socket,'));
    expect(() => plainCommand(other, machine)).toThrow(/not started with: -netdev tap,/);
    const more = [...guarded, '-chardev', 'socket,id=agent,fd=20'];
    expect(() => plainCommand(more, machine)).toThrow(/cannot have the engine's socket,id=agent,fd=20/);
  });
});

test('both engine specifications name the peer and describe the same machine', async () => {
  const specs = await Promise.all(
    (['n1', 'n2'] as const).map((host) =>
      specOf({ machine: SMALL, host, run: '/tmp/run', sync_mode: 'event' }),
    ),
  );
  const [first, second] = specs;
  expect(first?.peers).toEqual([{ node: 'n2', ...second?.listen }]);
  expect(second?.peers).toEqual([{ node: 'n1', ...first?.listen }]);
  expect(first?.tuning.sync_mode).toBe('event');
  expect({ ...first?.machine, console_log: '' }).toEqual({ ...second?.machine, console_log: '' });
});

test('parses CPU and memory use from /proc', () => {
  const stat = `7 (a ) b) S 1 7 7 0 -1 4194304 ${'0 '.repeat(4)}150 50 0 0 20 0 3 0`;
  expect(parseUsage(`${stat}\nName:\ta\nRssAnon:\t   2048 kB\nThreads:\t3\n`)).toEqual({
    ...{ cpu_seconds: 2, own_mib: 2 },
  });
  expect(() => parseUsage('')).toThrow(/failed to parse/);
});

test('parses the last entry time of each state', () => {
  const line = (second: number, state: string): string =>
    JSON.stringify({ timestamp: `2026-01-01T00:00:0${second}.5Z`, level: 'INFO', message: 'state', state });
  const log = [line(1, 'Receiving'), 'not JSON', line(2, 'InSync'), line(3, 'Receiving'), '{}', ''].join(
    '\n',
  );
  const times = parseStateTimes(log);
  expect((times.get('Receiving') ?? 0) - (times.get('InSync') ?? 0)).toBe(1000);
});

test('parses the replayed packet count of the last promotion', () => {
  const line = (replayed: number): string =>
    JSON.stringify({ level: 'INFO', message: 'promoted', generation: 2, replayed });
  expect(parseReplayed([line(3), 'not JSON', line(1), '{}', ''].join('\n'))).toBe(1);
  expect(() => parseReplayed('{"message":"state"}\n')).toThrow(/no promotion entry/);
});

describe('wrk and redis-benchmark parsers', () => {
  test('return the request rate', () => {
    expect(parseWrk('Running 1s test\nRequests/sec:   1532.41\nTransfer/sec: 1.8MB\n')).toBe(1532.41);
    const csv = '"test","rps","avg_latency_ms"\n"SET","2952.1","5.3"\n"GET","4672.5","3.1"\n';
    expect([...parseRedis(csv)]).toEqual([
      ['SET', 2952.1],
      ['GET', 4672.5],
    ]);
  });

  test('throw on errors or missing rates', () => {
    const errors = 'Socket errors: connect 16, read 0, write 0, timeout 0';
    expect(() => parseWrk(`  ${errors}\nRequests/sec: 0.00\n`)).toThrow(errors);
    expect(() => parseWrk('Non-2xx or 3xx responses: 7\nRequests/sec: 7.00\n')).toThrow(/Non-2xx/);
    expect(() => parseWrk('unable to connect')).toThrow(/no request rate/);
    expect(() => parseRedis('"SET","1.0"')).toThrow(/no request rate/);
  });
});
