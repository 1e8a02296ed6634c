import { describe, expect, test } from 'vitest';
import { AGENT } from './agent/measure.js';
import { BULK } from './bulk/selection.js';
import { CLUSTER } from './cluster/measure.js';
import { UsageError, parseArguments } from './arguments.js';
import { DENSITY } from './density/measure.js';
import { HEAVY } from './heavy/run.js';
import { KVM } from './kvm/measure.js';
import { LARGE, PARTS as LARGE_PARTS } from './large/selection.js';
import { MACHINES } from './machines/run.js';
import { NAMES } from './measures/all.js';
import { OUTAGE } from './outage/run.js';
import { FIELDS } from './report/fields.js';
import { FULL, QUICK } from './settings.js';
import { SITE } from './site/run.js';
import { VERSUS } from './versus/run.js';
import { XEN } from './xen/run.js';

const MEASURES = {
  engine: NAMES,
  agent: AGENT.map(({ name }) => name),
  bulk: BULK,
  cluster: CLUSTER.map(({ name }) => name),
  density: DENSITY.map(({ name }) => name),
  heavy: HEAVY,
  kvm: KVM.map(({ name }) => name),
  large: LARGE,
  machines: MACHINES.map(({ name }) => name),
  outage: OUTAGE,
  site: SITE.map(({ name }) => name),
  versus: VERSUS,
  xen: XEN.map(({ name }) => name),
};

describe('benchmark arguments', () => {
  test('defaults to the full engine benchmark with text output', () => {
    expect(parseArguments([], MEASURES)).toEqual({
      ...{ settings: FULL, quick: false, json: false, subject: 'engine', only: [], sync_mode: undefined },
      ...{ skip: [], pacemaker: '2.1' },
    });
  });

  test('accepts options in any order', () => {
    const args = ['--only', 'echo', '--json', '--sync-mode', 'event', '--only', 'redis', '--quick'];
    expect(parseArguments(args, MEASURES)).toEqual({
      ...{
        settings: QUICK,
        quick: true,
        json: true,
        subject: 'engine',
        only: ['echo', 'redis'],
        sync_mode: 'event',
      },
      ...{ skip: [], pacemaker: '2.1' },
    });
    expect(
      parseArguments(['--skip', 'outage-fast', '--pacemaker', '3.0', '--outage'], MEASURES),
    ).toMatchObject({ subject: 'outage', skip: ['outage-fast'], pacemaker: '3.0' });
    expect(parseArguments(['--json', '--agent'], MEASURES)).toMatchObject({ json: true, subject: 'agent' });
    expect(parseArguments(['--only', 'cluster-move', '--cluster'], MEASURES)).toMatchObject({
      ...{ subject: 'cluster', only: ['cluster-move'] },
    });
    expect(parseArguments(['--only', 'colo', '--versus', '--only', 'versus-http'], MEASURES)).toMatchObject({
      ...{ subject: 'versus', only: ['colo', 'versus-http'] },
    });
  });

  test('--rounds changes only the number of rounds', () => {
    expect(parseArguments(['--versus', '--rounds', '5'], MEASURES).settings).toEqual({ ...FULL, rounds: 5 });
  });

  test.each([
    [['--rounds', '0'], /--rounds needs a positive integer/],
    [['--rounds'], /--rounds needs a positive integer/],
    [['--fast'], /unknown argument --fast; usage: npm run bench/],
    [['--only'], /--only needs one of: scan, layout, ram-size, disk-reads, disk-release, pause, echo/],
    [['--only', 'ech'], /--only needs one of: scan/],
    [['--only', 'echo', '--cluster'], /--only needs one of: cluster-failover, cluster-defaults/],
    [['--kvm', '--only', 'echo'], /--only needs one of: kvm-replies, kvm-writes/],
    [['--density', '--only', 'echo'], /--only needs one of: density-release, density-ten, density-twenty/],
    [['--versus', '--only', 'echo'], /--only needs one of: versus-echo, versus-differing, .*colo/],
    [['--large', '--only', 'echo'], /--only needs one of: large-256mib, .*kvm-strategy/],
    [['--versus', '--sync-mode', 'event'], /--versus cannot be combined with --sync-mode/],
    [['--agent', '--sync-mode', 'event'], /--agent cannot be combined with --sync-mode/],
    [['--outage', '--skip', 'echo'], /--skip needs one of: outage-secondary/],
    [['--outage', '--pacemaker', '3'], /--pacemaker needs one of: 2.1, 3.0/],
    [['--cluster', '--pacemaker', '3.0'], /--skip and --pacemaker need --outage/],
    [['--sync-mode', 'colo'], /--sync-mode needs one of: event, interval, adaptive/],
  ])('rejects %j with a usage error', (args, sentence) => {
    expect(() => parseArguments(args, MEASURES)).toThrow(sentence);
    expect(() => parseArguments(args, MEASURES)).toThrow(UsageError);
  });
});

test('benchmark names are unique, and every metric refers to one', () => {
  // --heavy and --large share the names of their columns.
  const names = Object.values({ ...MEASURES, large: LARGE_PARTS }).flat();
  expect(new Set(names).size).toBe(names.length);
  for (const { name, measure } of FIELDS) expect([name, names.includes(measure)]).toEqual([name, true]);
});
