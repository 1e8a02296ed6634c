import { expect, test } from 'vitest';
import { parseXml } from '../../src/common/xml.js';
import { readCorosync } from '../../src/doctor/corosync.js';
import { examineFencing } from '../../src/doctor/examine-fencing.js';
import { examineQuorumLoss } from '../../src/doctor/examine-quorum-loss.js';
import { examineSbd, type SbdEvidence } from '../../src/doctor/examine-sbd.js';
import type { DoctorEvidence, Finding } from '../../src/doctor/finding.js';
import { readClusterStatus } from '../../src/pacemaker/cluster-status.js';
import type { ConfiguredSbd, RunningSbd } from '../../src/pacemaker/sbd/node.js';
import type { SbdTimers } from '../../src/pacemaker/sbd/rules.js';
import { afterStep, DEFAULTS } from '../pacemaker/sbd/timers.js';
import { evidenceOf, type Cluster } from '../tune/cluster.js';
import { IPMI, levels, RECIPE, RECIPE_OF_THREE, sbdCluster, WATCHDOG } from '../tune/sbd-cluster.js';

function evidenceWith(timers: SbdTimers, cluster: Cluster = {}): SbdEvidence {
  const { settings, cmap, sbd } = evidenceOf(sbdCluster(timers, cluster));
  const configured = {
    file: '/etc/default/sbd',
    watchdog_ms: timers.watchdog_ms,
    start_delay_ms: 0,
    starts_at_boot: false,
  };
  return { node: 'n1', settings, cmap, running: sbd, configured };
}

function found(
  running: Partial<RunningSbd> = {},
  configured: Partial<ConfiguredSbd> = {},
): readonly Finding[] {
  const sound = evidenceWith(RECIPE);
  return examineSbd({
    ...sound,
    running: sound.running && { ...sound.running, ...running },
    configured: sound.configured && { ...sound.configured, ...configured },
  });
}

const verdicts = (findings: readonly Finding[]): string[] =>
  findings.map(({ verdict, note }) => (note ? 'note' : verdict));

test.for([RECIPE, RECIPE_OF_THREE])('a correct cluster passes', (timers) => {
  expect(examineSbd(evidenceWith(timers)).map(({ about, verdict, says }) => [about, verdict, says])).toEqual([
    ['watchdog on n1', 'good', 'sbd feeds /dev/watchdog (iTCO_wdt), which resets n1 after 10 s'],
    ['timers of SBD', 'good', 'all rules hold; a fencing with the watchdog takes 30 s'],
  ]);
});

test('a node without sbd is reported only if the cluster uses SBD', () => {
  const without = { ...evidenceWith(RECIPE), running: undefined };
  expect(verdicts(examineSbd(without))).toEqual(['bad']);
  expect(examineSbd({ ...without, settings: evidenceOf().settings })).toEqual([]);
});

test('a missing watchdog is bad, and softdog is weak', () => {
  expect(verdicts(found({ watchdog: undefined }))).toEqual(['bad', 'good']);
  const watchdog = { device: '/dev/watchdog', identity: 'Software Watchdog', is_software: true };
  expect(verdicts(found({ watchdog }))).toEqual(['weak', 'good']);
});

test('a node that survives its fencing must reset', () => {
  const findings = examineSbd(evidenceWith(RECIPE, { properties: { 'fence-reaction': 'stop' } }));
  expect(findings.at(-1)).toMatchObject({ about: 'fence-reaction', verdict: 'bad' });
});

test('the rules do not apply to SBD with a disk', () => {
  expect(verdicts(found({ has_disks: true, watchdog_ms: 5000 }))).toEqual(['good']);
});

test.for<[string, SbdTimers, Cluster, string, RegExp]>([
  ['the defaults', DEFAULTS, {}, 'bad', /distrusts the quorum.*not in effect/],
  [
    'no stonith-watchdog-timeout',
    { ...RECIPE, wait_ms: 0 },
    {},
    'bad',
    /^stonith-watchdog-timeout is not in effect/,
  ],
  ['the same beside another device', { ...RECIPE, wait_ms: 0 }, { devices: IPMI }, 'weak', /not in effect/],
  ['a short wait', { ...RECIPE, wait_ms: 20_000 }, {}, 'bad', /can end too early$/],
  [
    'a short watchdog timeout',
    { ...RECIPE_OF_THREE, watchdog_ms: 5000 },
    {},
    'bad',
    /surviving node can reset$/,
  ],
])('the remedy for %s works', ([, timers, cluster, verdict, says]) => {
  const [, finding] = examineSbd(evidenceWith(timers, cluster));
  expect([finding?.verdict, finding?.says]).toEqual([verdict, expect.stringMatching(says)]);
  const repaired = (finding?.remedy ?? '').split('; then ').reduce(afterStep, timers);
  expect(verdicts(examineSbd(evidenceWith(repaired, cluster)))).toEqual(['good', 'good']);
});

test('an edited watchdog timeout is reported if it will break a rule', () => {
  expect(found({}, { watchdog_ms: 5000 })[1]).toMatchObject({
    verdict: 'weak',
    remedy: 'set SBD_WATCHDOG_TIMEOUT=10 in /etc/default/sbd',
  });
  expect(verdicts(found({}, { watchdog_ms: 9000 }))).toEqual(['good', 'good']);
});

test('a node that can return before its fencing ends gets a note', () => {
  expect(found({}, { starts_at_boot: true })[1]).toMatchObject({
    note: true,
    remedy: expect.stringContaining('SBD_DELAY_START=30 ') as string,
  });
  expect(verdicts(found({}, { starts_at_boot: true, start_delay_ms: 30_000 }))).toEqual(['good', 'good']);
});

function clusterEvidence(cluster: Cluster): DoctorEvidence {
  const { settings } = evidenceOf(sbdCluster(RECIPE, cluster));
  const resources = [...settings.devices.keys()].map(
    (id) => `<resource id="${id}" role="Started" active="true" failed="false"><node name="n1"/></resource>`,
  );
  return {
    settings,
    status: readClusterStatus(
      parseXml(`<pacemaker-result><nodes/><resources>${resources.join('')}</resources></pacemaker-result>`),
    ),
    corosync: readCorosync('quorum.device.model (str) = net\ntotem.token (u32) = 1000'),
    // The fencer lists the watchdog only for its own node.
    fencers: new Map([['n1', ['watchdog']]]),
    ...{ records: new Map(), sync: new Set(), default_links: new Map(), protection: new Map() },
  };
}

test.for<[string, Cluster, string]>([
  ['the watchdog alone', {}, 'watchdog can fence n2'],
  [
    'the watchdog behind IPMI',
    { devices: IPMI + WATCHDOG, levels: levels('ipmi-NODE', 'watchdog') },
    'ipmi-n2 and watchdog can fence n2',
  ],
])('%s can fence both nodes', ([, cluster, says]) => {
  expect(examineFencing(clusterEvidence(cluster))).toMatchObject([
    { verdict: 'good' },
    { verdict: 'good', says },
  ]);
});

test('levels that omit the watchdog leave only IPMI', () => {
  const findings = examineFencing(clusterEvidence({ devices: IPMI, levels: levels('ipmi-NODE') }));
  expect(verdicts(findings)).toEqual(['weak', 'weak']);
  expect(findings[0]?.remedy).toContain(
    'pcs stonith update ipmi-n1 pcmk_reboot_timeout=180; pcs stonith create watchdog fence_watchdog; pcs stonith level add 2 n1 watchdog',
  );
});

test('SBD needs no-quorum-policy=freeze too', () => {
  expect(verdicts(examineQuorumLoss(clusterEvidence({})))).toEqual(['bad']);
  expect(
    verdicts(examineQuorumLoss(clusterEvidence({ properties: { 'no-quorum-policy': 'freeze' } }))),
  ).toEqual(['good']);
});
