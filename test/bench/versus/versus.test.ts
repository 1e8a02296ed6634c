import { describe, expect, test } from 'vitest';
import { Results } from '../report/results.js';
import { coloCommand } from './colo-command.js';
import { CONTENDERS, select, type Comparison, type Contender } from './comparison.js';
import { compete, type Entrant } from './compete.js';
import { plotComparisons } from './plot.js';
import { record } from './record.js';
import { comparisonTable } from './table.js';

const ECHO: Comparison = {
  ...{ measure: 'versus-echo', title: 'Echo', unit: 'requests/s', errors: {} },
  rounds: {
    plain: [1000, 2000],
    kemari: [400, 800],
    'kemari-1gbit': [300, 600],
    colo: [500, 1000],
    'remus-policy': [40, 40],
  },
};
const SET: Comparison = {
  ...{ measure: 'versus-redis', title: 'SET', unit: 'requests/s', errors: { colo: 'round 2: no reply' } },
  rounds: { plain: [100], kemari: [70] },
};
const GET: Comparison = { ...SET, title: 'GET', rounds: { plain: [100], kemari: [60] } };
const MOVE: Comparison = {
  ...{ measure: 'versus-move', title: 'Move', unit: 'ms', errors: {} },
  rounds: { plain: [100], kemari: [150] },
};

test.each([
  [[], ['a', 'b'], CONTENDERS],
  [['b'], ['b'], CONTENDERS],
  [['colo'], ['a', 'b'], ['plain', 'kemari', 'colo']],
  [['kemari-1gbit', 'a'], ['a'], ['plain', 'kemari', 'kemari-1gbit']],
])('--only %j selects %j on %j', (only, measures, contenders) => {
  expect(select(only, ['a', 'b'])).toEqual({ measures, contenders });
});

describe('a contest', () => {
  const nothing = (): Promise<void> => Promise.resolve();
  const entrants = (['plain', 'kemari', 'colo'] as const).map((name): Entrant => ({
    name,
    address: '',
    resume: nothing,
    pause: nothing,
    restartIfStalled: () => Promise.resolve(false),
  }));

  /** Each round yields its position in the run. `failing` fails in its second round. */
  function run(failing?: Contender): Promise<Comparison[]> {
    const calls: Contender[] = [];
    return compete({
      ...{ measure: 'm', unit: 'ms', rounds: 3, entrants, progress: () => undefined },
      load: ({ name }) => {
        if (name === failing && calls.includes(name)) return Promise.reject(new Error('no reply'));
        return Promise.resolve(new Map([['row', calls.push(name)]]));
      },
    });
  }

  test('reverses the order in every other round', async () => {
    expect(await run()).toMatchObject([{ rounds: { plain: [1, 6, 7], kemari: [2, 5, 8], colo: [3, 4, 9] } }]);
  });

  test('keeps the error of COLO and none of its rounds', async () => {
    const [{ rounds, errors } = ECHO] = await run('colo');
    expect(rounds).toEqual({ plain: [1, 5, 6], kemari: [2, 4, 7] });
    expect(errors).toEqual({ colo: 'round 2: no reply' });
  });

  test('fails if Kemari fails', async () => {
    await expect(run('kemari')).rejects.toThrow('kemari failed in round 2');
  });
});

test('metrics are ratios between contenders, or null with the reason', () => {
  const results = new Results();
  for (const comparisons of [[ECHO], [SET, GET], [MOVE]]) record(results, comparisons);
  results.missing('versus-http', 'the guest did not boot');
  expect(results.figures).toMatchObject({
    ...{ echo1_ratio: 0.4, colo_equal_ratio: 0.8, echo_1gbit_ratio: 0.75, migration_ratio: 1.5 },
    ...{ redis_ratio: 0.6, colo_redis_ratio: null, redis_1gbit_ratio: null },
  });
  expect(results.reasons).toMatchObject({
    colo_redis_ratio: 'COLO, 100 ms: failed in round 2: no reply',
    redis_1gbit_ratio: 'not measured in this run',
    http_ratio: 'the guest did not boot',
  });
});

test('a ratio to COLO uses its faster setting, unless the metric names one', () => {
  const results = new Results();
  const rounds = { plain: [1000], kemari: [400], colo: [10], 'colo-10ms': [50] };
  record(results, [{ ...ECHO, measure: 'versus-differing', rounds }]);
  expect(results.figures).toMatchObject({ colo_differing_ratio: 40, colo_best_differing_ratio: 8 });
});

test('the worst ratio of compare mode covers all benchmarks', () => {
  const results = new Results();
  for (const [measure, rate] of Object.entries({ 'versus-echo': 200, 'versus-http': 80, 'versus-redis': 90 }))
    record(results, [
      { ...ECHO, measure, rounds: { plain: [400], kemari: [100], 'kemari-compare': [rate] } },
    ]);
  expect(results.figures).toMatchObject({ compare_gain_ratio: 2, compare_worst_ratio: 0.8 });
});

test('a ratio to the faster COLO has no value if either setting failed', () => {
  const results = new Results();
  record(results, [{ ...ECHO, errors: { 'colo-10ms': 'round 1: no reply' } }]);
  expect(results.figures).toMatchObject({ colo_equal_ratio: null, echo1_ratio: 0.4 });
});

test('the table shows shares, failures and the wins of peers', () => {
  const table = comparisonTable([ECHO, SET, MOVE]).replace(/ +/g, ' ');
  expect(table).toContain("| unprotected | Kemari | Kemari, 1 Gbit/s | COLO, 100 ms | Remus's policy |\n");
  expect(table).toContain('| Echo | requests/s | 1500 | 600 (40%) | 450 (30%) | 750 (50%) | 40.0 (3.0%) |');
  expect(table).toContain('| SET | requests/s | 100 | 70.0 (70%) | | failed | |');
  expect(table).toContain('It is not Remus.');
  expect(table).toContain('SET: COLO, 100 ms failed in round 2: no reply');
  expect(table.match(/.* wins .*/g)).toEqual([
    'Echo: COLO, 100 ms wins by a factor of 1.25.',
    'Move: VirtualDomain wins by a factor of 1.50.',
  ]);
});

test('the plot shows the main contenders', () => {
  const picture = plotComparisons([ECHO, SET, MOVE], 'a < b');
  expect(picture.match(/<rect x=/g)).toHaveLength(4);
  expect(picture).toContain('>failed<');
  expect(picture).toContain('a &lt; b');
  expect(picture).not.toMatch(/NaN|undefined|Move/);
});

test('the plot shows COLO with its faster timeout', () => {
  const picture = plotComparisons([{ ...ECHO, rounds: { ...ECHO.rounds, 'colo-10ms': [700, 1400] } }], '');
  expect(picture).toMatch(/>COLO<\/text><text [^>]*>70%</);
});

describe('the COLO command line', () => {
  const plain = [
    'qemu',
    '-netdev',
    'tap,id=net0',
    '-blockdev',
    'driver=file,node-name=disk0,filename=d',
    '-device',
    'virtio-blk-pci,drive=disk0',
  ];

  test.each(['primary', 'secondary'] as const)(
    'of the %s keeps the devices and replicates the disk',
    (role) => {
      const line = coloCommand(plain, role, 'p').join(' ');
      expect(line).toMatch(/driver=file,(node-name=image|id=parent),filename=d -drive /);
      expect(line).toMatch(/-drive if=none,id=disk0,driver=quorum,\S+ -device virtio-blk-pci,drive=disk0 /);
      expect(line.includes('-incoming')).toBe(role === 'secondary');
      expect(line.includes('driver=replication,mode=secondary')).toBe(role === 'secondary');
    },
  );

  test.each([
    ['tcg,thread=multi', '262152K'],
    ['kvm', '256M'],
  ])('with -accel %s gives the guest %s of RAM', (accel, size) => {
    const command = (ram: string) => [
      '-accel',
      accel,
      '-m',
      ram,
      '-object',
      `memory-backend-memfd,id=ram,size=${ram},share=on`,
    ];
    expect(coloCommand(command('256M'), 'primary', 'p').slice(0, 6)).toEqual(command(size));
  });
});
