import { describe, expect, test } from 'vitest';
import { AgentError } from '../../src/common/error.js';
import { parseSyncAddress } from '../../src/pacemaker/sync-address.js';
import { parameterList, readParameters } from '../../src/pacemaker/parameters.js';

const config = { OCF_RESKEY_config: '/etc/kemari/vm1.xml' };

test('missing and empty parameters use their defaults', () => {
  expect(readParameters({ ...config, OCF_RESKEY_sync_mode: '' })).toEqual({
    config: '/etc/kemari/vm1.xml',
    sync_address: undefined,
    migration_network_suffix: '',
    sync_port: undefined,
    transport: 'tls',
    rdma: false,
    key: '/etc/kemari/sync.key',
    witness: [],
    boot_after: [],
    sync_mode: 'adaptive',
    commit: 'pipelined',
    latency_budget: 5000,
    interval: 20_000,
    paused_max: 75,
    compression: 'auto',
    references: true,
    epoch_age: 100_000,
    has_epoch_age: false,
    epoch_mib: 16,
    failover_journal_mib: 0,
    hold_mib: 4,
    ack_timeout: 3_000_000,
    freeze_timeout: 60_000_000,
    max_delay: 0,
    protect: true,
    failover_while_busy: true,
    disk_mode: 'auto',
    flush: 'strict',
    resync_rate: 0,
    time_catch_up: 15_000_000,
    wake_latency: 0,
    tracker: 'auto',
    allow_unfenced: false,
    allow_qemu_commandline: false,
    boot_elsewhere: false,
    monitor_scripts: [],
    host_scripts: [],
    autoset_utilization_cpu: true,
    autoset_utilization_hv_memory: true,
    force_stop: false,
    shutdown_mode: 'acpi',
    log_level: 'info',
  });
});

test('every default is valid', () => {
  for (const [, { kind, fallback }] of parameterList) expect(kind.parse(fallback)).toHaveProperty('value');
});

test.each([
  ['5ms', 5000],
  ['5000us', 5000],
  ['1', 1_000_000],
  ['1s', 1_000_000],
  ['0', 0],
  ['250msec', 250_000],
])('a latency budget of %s is %d us', (text, us) => {
  expect(readParameters({ ...config, OCF_RESKEY_latency_budget: text }).latency_budget).toBe(us);
});

test.each([
  ['interval', '0', 'must be a time from 1ms to 10s in whole ms, not "0"'],
  ['interval', '11s', 'must be a time from 1ms to 10s'],
  ['interval', '1500us', 'must be a time from 1ms to 10s in whole ms'],
  ['interval', '20parsecs', 'must be a time'],
  ['interval', '-1ms', 'must be a time'],
  ['interval', '1toString', 'must be a time'],
  ['epoch_mib', '1.5', 'must be a whole number of MiB from 1 to 1024, not "1.5"'],
  ['commit', 'Async', 'must be one of pipelined, sync, not "Async"'],
  ['ack_timeout', '1,5s', 'must be a time'],
  ['ack_timeout', '1.0005s', 'must be a time from 100ms to 60s in whole ms'],
  ['freeze_timeout', 's', 'must be a time'],
  ['paused_max', '0.75', 'must be a whole percentage'],
  ['resync_rate', '100Mb/s', 'must be a whole number of MiB/s'],
  ['resync_rate', '1gbit', 'must be a whole number of MiB/s'],
  ['resync_rate', '100K', 'must be a whole number of MiB/s'],
  ['resync_rate', '1.000', 'must be a whole number of MiB/s'],
  ['sync_port', '8K', 'must be a whole number from 1 to 65535'],
  ['sync_address', 'n1:0.0.0.0:7900;n2:10.0.0.2', 'gives n1 the wildcard address 0.0.0.0'],
  ['sync_address', 'n1:fd00::1;n2:[0::0]', 'gives n2 the wildcard address 0::0'],
  ['sync_address', 'n1:fd00::1;n2:::ffff:0.0.0.0', 'gives n2 the wildcard address'],
  ['config', '/etc/\u0007', 'must be an absolute path'],
  ['force_stop', 'perhaps', 'must be true or false, not "perhaps"'],
  ['sync_address', 'n1:10.0.0.1;n1:10.0.0.2', 'names n1 twice: remove one'],
  [
    'migration_network_suffix',
    '-sync;reboot',
    'must be a host name suffix such as -sync, not "-sync;reboot"',
  ],
  ['shutdown_mode', 'signal', 'is signal, which Kemari does not support: use acpi or agent'],
  ['shutdown_mode', 'gently', 'must be one of acpi, agent, not "gently"'],
  ['monitor_scripts', '/etc/kemari/web db', 'must be absolute paths separated by spaces, such as'],
  ['monitor_scripts', Array(17).fill('/bin/true').join(' '), 'names 17 scripts: at most 16'],
  ['freeze_timeout', '500us', 'must be a time from 0 to 86400s in whole ms'],
  ['sync_address', 'n1:10.0.0.1;n2:10.0.0.256', 'must be nodes and addresses such as'],
  ['sync_address', 'n1:10.0.0.1;n2:10.0.0.2:70000', 'must be nodes and addresses such as'],
  ['key', `/${'x'.repeat(2000)}`, 'must be an absolute path'],
])('%s = %s is refused', (name, value, sentence) => {
  const read = () => readParameters({ ...config, [`OCF_RESKEY_${name}`]: value });
  expect(read).toThrow(AgentError);
  expect(read).toThrow(`parameter ${name} ${sentence}`);
  expect(read).toThrow(/^.{1,400}$/s);
});

describe('addresses', () => {
  test.each([
    ['10.0.0.1', '10.0.0.1', undefined],
    ['10.0.0.1:7901', '10.0.0.1', 7901],
    [' n1-sync ', 'n1-sync', undefined],
    ['n1.example.org:7901', 'n1.example.org', 7901],
    ['fd00::1', 'fd00::1', undefined],
    ['[fd00::1]', 'fd00::1', undefined],
    ['[fd00::1]:7901', 'fd00::1', 7901],
  ])('%s', (text, address, port) => {
    expect(parseSyncAddress(text)).toEqual({ address, port });
  });

  test.each([
    '',
    '-host',
    'a..b',
    '0',
    '0x0',
    '10.0.0',
    '10.0.0.1:',
    '10.0.0.1:0',
    '[10.0.0.1]',
    '[fd00::1',
    'fd00::1]:1',
  ])('"%s" is invalid', (text) => {
    expect(parseSyncAddress(text)).toBeUndefined();
  });

  test.each([
    'n1:10.0.0.1;n2:fd00::2',
    'n1:10.0.0.1 n2:fd00::2',
    'n1=10.0.0.1, n2=[fd00::2]',
    ' n1: 10.0.0.1 ; n2 = fd00::2; ',
  ])('node list: %s', (text) => {
    const { sync_address } = readParameters({ ...config, OCF_RESKEY_sync_address: text });
    expect([...(sync_address ?? [])].map(([node, { address }]) => `${node} ${address}`)).toEqual([
      'n1 10.0.0.1',
      'n2 fd00::2',
    ]);
  });
});

test.each(['db', 'db:1'])('config defaults to the file named after resource %s', (instance) => {
  expect(readParameters({ OCF_RESOURCE_INSTANCE: instance }).config).toBe('/etc/kemari/db.xml');
});

test.each([
  ['transport', 'TLS', 'tls'],
  ['commit', 'Sync', 'sync'],
  ['freeze_timeout', '60S', 60_000_000],
  ['freeze_timeout', '2 minutes', 120_000_000],
  ['ack_timeout', '1.5s', 1_500_000],
  ['ack_timeout', '1.001s', 1_001_000],
  ['ack_timeout', '.5', 500_000],
  ['wake_latency', '20µs', 20],
  ['paused_max', '60%', 60],
  ['paused_max', '60 %', 60],
  ['resync_rate', '100M', 100],
  ['resync_rate', '100 MB/s', 100],
  ['resync_rate', '1.5G', 1536],
  ['epoch_mib', '32MiB', 32],
  ['hold_mib', '2048k', 2],
  ['sync_port', '7950', 7950],
  ['force_stop', 'Yes', true],
  ['config', '/etc/My VMs/a.xml', '/etc/My VMs/a.xml'],
  ['migration_network_suffix', '-sync', '-sync'],
  ['disk_mode', 'VDA: Replicated', new Map([['vda', 'replicated']])],
  ['log_level', '', 'info'],
] as const)('%s=%s is accepted, with or without surrounding white space', (name, text, value) => {
  for (const given of [text, ` ${text}\t\r\n`, `\u00a0${text}\u00a0`])
    expect(readParameters({ [`OCF_RESKEY_${name}`]: given })[name]).toEqual(value);
});
