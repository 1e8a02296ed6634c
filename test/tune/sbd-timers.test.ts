import fc from 'fast-check';
import { expect, test } from 'vitest';
import type { SbdTimers } from '../../src/pacemaker/sbd/rules.js';
import type { Change } from '../../src/tune/change.js';
import { commandText } from '../../src/tune/describe.js';
import { fenceTimeOf } from '../../src/tune/fence-time.js';
import { planTuning, type Plan } from '../../src/tune/plan.js';
import { planTimers } from '../../src/tune/timers.js';
import { afterStep, anyTimers, DEFAULTS, namesOfBroken } from '../pacemaker/sbd/timers.js';
import { evidenceOf, type Cluster } from './cluster.js';
import { fenceDevice, IPMI, levels, RECIPE, RECIPE_OF_THREE, sbdCluster, WATCHDOG } from './sbd-cluster.js';

/** A property reads as `name=value`, like the options of pcs. */
const textsOf = (commands: Change['commands']): string[] =>
  commands.map((command) =>
    commandText(command).replace(/^crm_attribute .* (\S+) --update (\S+)$/, 'set $1=$2'),
  );
const commandsOf = (changes: readonly Change[]): string[] =>
  textsOf(changes.flatMap(({ commands }) => commands));
const undoOf = (changes: readonly Change[]): string[] =>
  textsOf(changes.toReversed().flatMap(({ undo }) => undo));
const settingsIn = (commands: readonly string[]): string =>
  (commands.join(' ').match(/\S+=\S*/g) ?? []).join(' ');

function afterCommand(timers: SbdTimers, command: string): SbdTimers {
  const token_ms = Number(/totem token=(\d+)/.exec(command)?.[1]);
  return token_ms
    ? { ...timers, token_ms, consensus_ms: Math.round(1.2 * token_ms) }
    : afterStep(timers, command);
}

/** Runs the commands, and fails if one of them breaks a rule that held before it. */
function runSafely(start: SbdTimers, commands: readonly string[]): SbdTimers {
  return commands.reduce((before, command) => {
    const after = afterCommand(before, command);
    expect(namesOfBroken(before), command).toEqual(expect.arrayContaining(namesOfBroken(after)));
    return after;
  }, start);
}

const SILENT_DEVICE: Cluster = {
  votes: {
    ...{ total: 2, needed: 2, has_tie_breaker: false },
    members: [1, 2].map((id) => ({ id, name: `n${id}`, votes: 1, has_device_vote: false })),
  },
};

test.for<[string, SbdTimers, number | undefined, string, string]>([
  ['the recipe', RECIPE, undefined, 'timeout=1750 token=1000', 'token=3000 timeout=3000'],
  ['three nodes', RECIPE_OF_THREE, 1000, 'token=1000', 'token=3650'],
  [
    'a longer token',
    RECIPE,
    4000,
    'stonith-watchdog-timeout=32 token=4000',
    'token=3000 stonith-watchdog-timeout=30',
  ],
  [
    'a fencing that ends too early',
    { ...RECIPE, wait_ms: 20_000 },
    undefined,
    'stonith-watchdog-timeout=30 timeout=1750 token=1000',
    'token=3000 timeout=3000',
  ],
  [
    'the defaults of SBD and of the device',
    { ...DEFAULTS, wait_ms: 10_000 },
    undefined,
    'stonith-watchdog-timeout=22 timeout=1750 sync_timeout=5000 token=1000',
    '',
  ],
  [
    'a long watchdog timeout',
    { ...DEFAULTS, watchdog_ms: 35_000, wait_ms: 70_000 },
    undefined,
    'stonith-timeout=77 stonith-watchdog-timeout=77 timeout=1750 token=1000',
    'token=3000 timeout=10000',
  ],
])('the timers and their undo commands for %s', ([, timers, token_ms, commands, undo]) => {
  const { changes, advice } = planTimers(evidenceOf(sbdCluster(timers)), token_ms);
  expect([settingsIn(commandsOf(changes)), settingsIn(undoOf(changes)), advice]).toEqual([
    commands,
    undo,
    [],
  ]);
});

const anyToken = fc.option(fc.integer({ min: 300, max: 12_000 }), { nil: undefined });

test('no prefix of a plan or of its undo breaks a rule that held, with or without pcsd', () => {
  fc.assert(
    fc.property(anyTimers, anyToken, fc.boolean(), (start, token_ms, is_silent) => {
      const plan = planTimers(evidenceOf(sbdCluster(start, is_silent ? SILENT_DEVICE : {})), token_ms);
      expect(runSafely(start, commandsOf(plan.changes))).toEqual(plan.timers);
      for (const changes of [
        plan.changes,
        plan.changes.filter(({ without_pcsd }) => without_pcsd === undefined),
      ])
        for (let count = 1; count <= changes.length; count++) {
          const done = changes.slice(0, count);
          const undone = runSafely(runSafely(start, commandsOf(done)), undoOf(done));
          if (namesOfBroken(start).length === 0) expect(undone).toEqual(start);
        }
    }),
    { numRuns: 400 },
  );
});

test('the remedy for a refused token is safe, and tune then accepts the token', () => {
  let refusals = 0;
  fc.assert(
    fc.property(anyTimers, fc.integer({ min: 300, max: 20_000 }), (start, token_ms) => {
      const refusalOf = (timers: SbdTimers) =>
        planTimers(evidenceOf(sbdCluster(timers)), token_ms).advice.find(
          ({ refused }) => refused === 'token',
        );
      const refusal = refusalOf(start);
      if (!refusal) return;
      refusals++;
      expect(refusalOf(runSafely(start, refusal.next_step.split('; then ')))).toBeUndefined();
    }),
    { numRuns: 500 },
  );
  expect(refusals).toBeGreaterThan(20);
});

test('a token that would let the surviving node reset is refused', () => {
  const { changes, advice } = planTimers(evidenceOf(sbdCluster(RECIPE)), 5000);
  expect(changes).toEqual([]);
  expect(advice).toMatchObject([{ refused: 'token' }]);
  expect(advice[0]?.reason).toMatch(
    /token of 5000 ms, SBD_WATCHDOG_TIMEOUT \(10 s\) is shorter than the 12 s/,
  );
});

const gapsOf = ({ vms }: Plan): number[] =>
  vms.flatMap(({ tuned }) => [tuned.primary.total_ms, tuned.secondary.total_ms]);

test.for<[string, SbdTimers, Cluster]>([
  ['two nodes', RECIPE, {}],
  ['three nodes', { ...RECIPE_OF_THREE, token_ms: 3000, consensus_ms: 3600 }, { nodes: 3 }],
  ['timers that tune repairs', { ...DEFAULTS, wait_ms: 10_000 }, {}],
])('the tuned gaps of %s are within 0.5 s of those with a PDU', ([, timers, pdu]) => {
  const slow = { ...evidenceOf(sbdCluster(timers)), fence_time: { ms: timers.wait_ms, samples: 0 } };
  const expected = gapsOf(planTuning(evidenceOf(pdu)));
  const differences = gapsOf(planTuning(slow)).map((ms, at) => Math.abs(ms - (expected[at] ?? 0)));
  expect(differences).toHaveLength(2);
  expect(Math.max(...differences)).toBeLessThanOrEqual(500);
});

test('tune says why a pair cannot arm, and predicts its wait for the fencing', () => {
  const plan = planTuning(evidenceOf(sbdCluster({ ...RECIPE, sync_ms: 3000, watchdog_ms: 3000 })));
  expect(plan.advice.map(({ reason }) => reason)).toEqual([
    expect.stringMatching(/^no pair can arm, because SBD_WATCHDOG_TIMEOUT \(3 s\)/),
  ]);
  expect(plan.advice[0]?.next_step).toMatch(/^make the changes above; then .*SBD_WATCHDOG_TIMEOUT=4 /);
  expect(plan.vms[0]?.tuned.primary.parts.map(({ name }) => name)).toContain('fencing');
});

test('a pair arms once tune has repaired the timers', () => {
  const vm = { has_witness: true, unarmed_reason: 'SBD_WATCHDOG_TIMEOUT is too short' };
  const [forecast] = planTuning(
    evidenceOf(sbdCluster({ ...RECIPE, sync_ms: 5000, watchdog_ms: 5000 }, { vm })),
  ).vms;
  expect([forecast?.now.secondary.total_ms, forecast?.tuned.secondary.total_ms]).toEqual([16_900, 1000]);
});

test('the risks mention the reset, and tune does not advise against SBD', () => {
  const { changes, advice } = planTuning(evidenceOf(sbdCluster(RECIPE)));
  expect(changes.slice(0, 3).map(({ risk }) => /SBD.* resets/.test(risk))).toEqual([true, true, true]);
  expect(advice).toEqual([]);
});

test('two nodes get a command for the quorum device that sbd survives', () => {
  const { advice } = planTuning(evidenceOf(sbdCluster(RECIPE, { qdevice: false })));
  expect(advice.find(({ refused }) => refused === 'witness')?.next_step).toMatch(
    /device add .*sync_timeout=4000/,
  );
});

test('Pacemaker 3.0.2 gets the new name of the property', () => {
  const properties = { 'dc-version': '3.0.2', 'stonith-watchdog-timeout': '-1' };
  const { changes } = planTimers(evidenceOf(sbdCluster(RECIPE, { properties })), undefined);
  expect(commandsOf(changes)[0]).toBe('set fencing-watchdog-timeout=30');
});

const { sbd } = sbdCluster(RECIPE);

test.for<[string, Cluster, RegExp]>([
  ['a shared disk', { sbd: sbd && { ...sbd, has_disks: true } }, /shared disk/],
  ['an unknown watchdog timeout', { sbd: undefined, uses_sbd: true }, /unknown on this node/],
  ['two votes', { qdevice: false }, /only two votes/],
])('with %s, tune leaves the timers alone', ([, cluster, reason]) => {
  const { changes, advice } = planTimers(evidenceOf(sbdCluster(RECIPE, cluster)), undefined);
  expect(changes).toEqual([]);
  expect(advice[0]?.reason).toMatch(reason);
});

test.for<[string, Cluster, number]>([
  ['the watchdog alone', {}, 30_000],
  ['the watchdog behind IPMI', { devices: IPMI + WATCHDOG, levels: levels('ipmi-NODE', 'watchdog') }, 40_000],
  ['levels without the watchdog', { devices: IPMI, levels: levels('ipmi-NODE') }, 10_000],
  ['a PDU', { devices: fenceDevice('pdu', 'fence_apc_snmp') }, 10_000],
])('the assumed fence time of %s', ([, cluster, ms]) => {
  const { settings } = evidenceOf(sbdCluster(RECIPE, cluster));
  expect(fenceTimeOf(undefined, '', settings, RECIPE.wait_ms)).toEqual({ ms, samples: 0 });
});
