// The stored files of every release still load, and the interfaces of 0.8.0 keep working. Other tests cover the JSON output
// (demo/verify.ts), the metrics, the backups, the sync key and the engine's files.
import { cp, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { DOMParser } from '@xmldom/xmldom';
import * as v from 'valibot';
import { describe, expect, onTestFinished, test } from 'vitest';
import manifest from '../package.json' with { type: 'json' };
import { parseSaved } from '../src/cli/adopt/saved-definition.js';
import { commands, groups } from '../src/cli/commands.js';
import { overview } from '../src/cli/help.js';
import { pathsOf, type ResourcePaths } from '../src/common/paths.js';
import { engineStatus } from '../src/engine/messages.js';
import { readStoredClaim } from '../src/ownership/claim.js';
import { exitCodeOf } from '../src/pacemaker/exit-codes.js';
import { constraintId } from '../src/pacemaker/fencing-constraint.js';
import { metadataXml } from '../src/pacemaker/metadata.js';
import { SYNC_ADDRESS_ATTRIBUTE } from '../src/pacemaker/sync-address.js';
import { PORT_RESERVATION } from '../src/pacemaker/sync-ports.js';
import { readPasses } from '../src/selftest/record.js';
import { readArming } from '../src/state/arming-record.js';
import { readChangedMedia } from '../src/state/changed-media.js';
import { DurableStore } from '../src/state/durable-state.js';
import { readForcedBoot } from '../src/state/forced-boot.js';
import { readSettingsRecord } from '../src/state/settings-record.js';
import { readVotingNodes } from '../src/state/voting-nodes.js';
import { ReadErrors } from '../src/supervisor/health/read-errors.js';
import { RamMismatches } from '../src/supervisor/health/ram-mismatches.js';
import { attributeName, NODE_ATTRIBUTES, type AttributeKey } from '../src/common/node-attributes.js';
import { readWitnessKey } from '../src/witness/key.js';
import { RELEASES, lostFields, released, releasedPath } from './fixtures/released.js';
import { readDomain } from './fixtures/read-domain.js';

const readState = (paths: ResourcePaths) => new DurableStore(paths).load();
const readSettings = ({ state_dir }: ResourcePaths) => readSettingsRecord(state_dir);

test.for([
  ['0.1.0', 'n1', 'state.json', readState],
  ['0.1.0', 'n2', 'state.json', readState],
  ['0.3.0', 'n1', 'state.json', readState],
  ['0.3.0', 'n2', 'state.json', readState],
  ['0.3.0', 'n1', 'settings.json', readSettings],
  ['0.3.0', 'n2', 'settings.json', readSettings],
  ['0.3.0', 'n2', 'media.json', readChangedMedia],
  ['0.3.0', 'n2', 'forced-boot.json', readForcedBoot],
  ['0.4.0', 'n1', 'state.json', readState],
  ['0.4.0', 'n2', 'state.json', readState],
  ['0.4.0', 'n1', 'settings.json', readSettings],
  ['0.4.0', 'n2', 'settings.json', readSettings],
  ['0.4.0', 'n2', 'witness.json', ({ state_dir }: ResourcePaths) => readArming(state_dir)],
  ['0.5.0', 'n1', 'state.json', readState],
  ['0.5.0', 'n2', 'state.json', readState],
  ['0.5.0', 'n1', 'settings.json', readSettings],
  ['0.5.0', 'n2', 'settings.json', readSettings],
  ['0.6.0', 'n1', 'state.json', readState],
  ['0.6.0', 'n2', 'state.json', readState],
  ['0.6.0', 'n1', 'settings.json', readSettings],
  ['0.6.0', 'n2', 'settings.json', readSettings],
  ['0.7.0', 'n1', 'state.json', readState],
  ['0.7.0', 'n2', 'state.json', readState],
  ['0.7.0', 'n1', 'settings.json', readSettings],
  ['0.7.0', 'n2', 'settings.json', readSettings],
  ['0.8.0', 'n1', 'state.json', readState],
  ['0.8.0', 'n2', 'state.json', readState],
  ['0.8.0', 'n1', 'settings.json', readSettings],
  ['0.8.0', 'n2', 'settings.json', readSettings],
] as const)('release %s: %s/%s loads with all its fields', async ([release, node, file, read]) => {
  const paths = pathsOf(node, { KEMARI_STATE_DIR: releasedPath(release) });
  expect(await read(paths)).toEqual(JSON.parse(released(release, `${node}/${file}`)));
});

test('release 0.5.0: state.json keeps its reference to a journal', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-released-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const paths = pathsOf('vm1', { KEMARI_STATE_DIR: folder });
  await cp(join(releasedPath('0.5.0'), 'journal'), paths.state_dir, { recursive: true });
  await writeFile(paths.journal, gunzipSync(await readFile(`${paths.journal}.gz`)));
  expect(await readState(paths)).toEqual(JSON.parse(released('0.5.0', 'journal/state.json')));
});

test.for([
  ['0.6.0', 'n1'],
  ['0.6.0', 'n2'],
  ['0.7.0', 'n1'],
  ['0.7.0', 'n2'],
  ['0.8.0', 'n1'],
  ['0.8.0', 'n2'],
] as const)('release %s: %s/disk-claim.json loads with all its fields', async ([release, node]) => {
  const paths = pathsOf(node, { KEMARI_STATE_DIR: releasedPath(release) });
  const stored = JSON.parse(released(release, `${node}/disk-claim.json`)) as object;
  expect(await readStoredClaim(paths)).toEqual({ ...stored, is_held: false });
});

test('release 0.6.0: ram-mismatches.json loads with all its fields', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-released-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const [file, stored] = [join(folder, 'ram-mismatches.json'), released('0.6.0', 'n1/ram-mismatches.json')];
  await writeFile(file, stored);
  expect(await new RamMismatches(folder).clear()).toBe(3);
  expect(JSON.parse(await readFile(file, 'utf8'))).toEqual({ ...(JSON.parse(stored) as object), pages: 0 });
});

test('release 0.8.0: read-errors.json loads with all its fields', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-released-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const [file, stored] = [join(folder, 'read-errors.json'), released('0.8.0', 'n2/read-errors.json')];
  await writeFile(file, stored);
  expect(await new ReadErrors(folder).clear()).toBe(2);
  expect(JSON.parse(await readFile(file, 'utf8'))).toEqual({ ...(JSON.parse(stored) as object), errors: 0 });
});

test('release 0.8.0: voting-nodes.json loads', async () => {
  expect(await readVotingNodes(pathsOf('n1', { KEMARI_STATE_DIR: releasedPath('0.8.0') }))).toEqual(['n3']);
});

test('release 0.7.0: the definition that adopt has saved loads with all its fields', () => {
  const stored = released('0.7.0', 'adopted.xml');
  const origin: unknown = JSON.parse(/\{.*\}/.exec(stored)?.[0] ?? '');
  expect(parseSaved(stored)).toEqual({ origin, xml: released('0.7.0', 'vm1.xml') });
});

test('release 0.4.0: .selftest.json loads with all its fields', async () => {
  const passes = await readPasses({ KEMARI_STATE_DIR: releasedPath('0.4.0') });
  expect(passes).toEqual(JSON.parse(released('0.4.0', '.selftest.json')));
});

test('release 0.4.0: witness.key loads and keeps its ID', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-released-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  // A key file must be private, and Git does not store that mode.
  const path = join(folder, 'witness.key');
  await writeFile(path, released('0.4.0', 'witness.key'), { mode: 0o600 });
  expect((await readWitnessKey(path)).id).toBe('bcb3c9ddb01fa914');
});

test.for(['0.1.0', '0.3.0', '0.4.0', '0.5.0', '0.6.0', '0.7.0', '0.8.0'] as const)(
  'release %s: the domain XML is accepted',
  (release) => {
    expect(() => readDomain(released(release, 'vm1.xml'), 'vm1.xml')).not.toThrow();
  },
);

test.for(RELEASES)('release %s: the help still lists each command', (release) => {
  const listed = (help: string) =>
    commands.map(({ name }) => name).filter((name) => help.split(/\s+/).includes(name));
  const before = listed(released(release, 'help.txt'));
  expect(before).toContain('status');
  expect(listed(overview(groups, commands))).toEqual(expect.arrayContaining(before));
});

const releasedCommands = v.array(
  v.object({
    name: v.string(),
    arguments: v.array(v.object({ name: v.string(), required: v.boolean() })),
    switches: v.array(v.string()),
    options: v.array(v.string()),
    codes: v.array(v.number()),
  }),
);

describe.for(RELEASES)('release %s', (release) => {
  /** The names of the `tag` elements in the released and in the current metadata, optionally only those with `flag="1"`. */
  function names(tag: string, flag?: string) {
    const read = (xml: string) =>
      [...new DOMParser().parseFromString(xml, 'text/xml').getElementsByTagName(tag)]
        .filter((element) => flag === undefined || element.getAttribute(flag) === '1')
        .map((element) => element.getAttribute('name'));
    return { before: read(released(release, 'meta-data.xml')), now: read(metadataXml(manifest.version)) };
  }

  test.for([
    ['action', names('action')],
    ['parameter', names('parameter')],
    ['reloadable parameter', names('parameter', 'reloadable')],
  ] as const)('the metadata has every released %s', ([, { before, now }]) => {
    expect(before).not.toEqual([]);
    expect(now).toEqual(expect.arrayContaining(before));
  });

  test.for(['primary', 'secondary'])('the engine status of a %s loads with all its fields', (role) => {
    const [{ engine }] = JSON.parse(released(release, `status-${role}.json`)) as [{ engine: unknown }];
    expect(lostFields(engine, v.parse(engineStatus, engine))).toEqual([]);
  });

  test('no parameter has become required', () => {
    const { before, now } = names('parameter', 'required');
    expect(before).toEqual(expect.arrayContaining(now));
  });

  test('each command keeps its arguments, options and exit codes', () => {
    for (const before of v.parse(releasedCommands, JSON.parse(released(release, 'commands.json')))) {
      const now = commands.find(({ name }) => name === before.name);
      expect(now, before.name).toBeDefined();
      const { arguments: positionals = [], switches = [], options = [], codes = [] } = now ?? {};
      const present = {
        switches: switches.map(({ name }) => name),
        options: options.map(({ name }) => name),
        codes: codes.map(([code]) => code),
      };
      for (const kind of ['switches', 'options', 'codes'] as const)
        expect(present[kind], before.name).toEqual(expect.arrayContaining([...before[kind]]));
      const required = (list: readonly { required: boolean }[]) => list.filter((one) => one.required).length;
      expect(positionals.length, before.name).toBeGreaterThanOrEqual(before.arguments.length);
      expect(required(positionals), before.name).toBeLessThanOrEqual(required(before.arguments));
    }
  });
});

test('each kind of error keeps its exit code', () => {
  expect(exitCodeOf).toMatchObject({
    'bad-parameter': 5,
    'bad-config': 2,
    'missing-requirement': 5,
    'not-permitted': 4,
    'state-unusable': 1,
    refused: 1,
    'not-running': 7,
    'engine-failed': 1,
    protocol: 1,
    timeout: 1,
    unavailable: 1,
    survivor: 1,
    'unknown-command': 3,
  });
});

test('the node attributes and the fencing constraint keep their names', () => {
  const names = {
    status: 'kemari-vm1',
    node_state: 'kemari-vm1-disk',
    advice: 'kemari-advice-vm1',
    outdate_request: 'kemari-ask-vm1',
    candidate: 'kemari-candidate-vm1',
    cause: 'kemari-cause-vm1',
    hazards: 'kemari-hazards-vm1',
    guest_end: 'kemari.ended.vm1',
    history: 'kemari.history.vm1',
    host_warning: 'kemari.warning.vm1',
    media: 'kemari.media.vm1',
    dead_guest: 'kemari-dead-vm1',
    disk_check: 'kemari-check-vm1',
    disk_claim: 'kemari-owns-vm1',
    clock: 'kemari-clock-vm1',
    endpoint: 'kemari-endpoint-vm1',
    exit_reason: 'kemari-reason-vm1',
    last_failure: 'kemari-failure-vm1',
    forced_boot: 'kemari-forced-vm1',
    generation: 'kemari-generation-vm1',
    inconsistency: 'kemari-inconsistent-vm1',
    journal: 'kemari-journal-vm1',
    old_primary: 'kemari-old-primary-vm1',
    network: 'kemari-network-vm1',
    outdated: 'kemari-outdated-vm1',
    pending: 'kemari.pending.vm1',
    protection: 'kemari-protection-vm1',
    replaced: 'kemari-replaced-vm1',
    settings: 'kemari-settings-vm1',
    silent_link: 'kemari-silent-vm1',
    sync_points: 'kemari.points.vm1',
    hang_report: 'kemari.hang.vm1',
    takeover_offer: 'kemari.takeover.vm1',
    thaw: 'kemari-thaw-vm1',
    tie_break: 'kemari.tie-break',
    witness: 'kemari-witness-vm1',
    score: 'master-vm1',
  };
  const keys = Object.keys(NODE_ATTRIBUTES) as AttributeKey[];
  expect(Object.fromEntries(keys.map((key) => [key, attributeName(key, 'vm1')]))).toEqual(names);
  expect(constraintId('vm1')).toBe('kemari-claim-vm1');
  expect([SYNC_ADDRESS_ATTRIBUTE, PORT_RESERVATION]).toEqual(['kemari-sync-address', 'kemari-sync-port']);
});

test('no further attribute of a VM can be the status attribute of another VM', () => {
  const ambiguous = Object.values(NODE_ATTRIBUTES).flatMap(
    ({ name }) => /^kemari-(.+)-RESOURCE$/.exec(name)?.[1] ?? [],
  );
  // Release 0.8.0 has these names. docs/reference/compatibility.md warns of them.
  expect(ambiguous.sort()).toEqual([
    ...['advice', 'ask', 'candidate', 'cause', 'check', 'clock', 'dead', 'endpoint', 'failure', 'forced'],
    ...['generation', 'hazards', 'inconsistent', 'journal', 'network', 'old-primary', 'outdated', 'owns'],
    ...['protection', 'reason', 'replaced', 'settings', 'silent', 'thaw', 'witness'],
  ]);
});

test('every released npm script and executable exists', () => {
  const scripts = [
    ...['bench', 'chaos', 'build', 'build:ts', 'build:native', 'demo', 'fuzz', 'lint'],
    ...['package', 'prepack', 'prepare', 'test', 'test:fast', 'test:long', 'test:unit'],
    ...['build:xen', 'package:xen'],
  ];
  expect(Object.keys(manifest.scripts)).toEqual(expect.arrayContaining(scripts));
  expect(Object.keys(manifest.bin)).toEqual(expect.arrayContaining(['kemari', 'kemari-install-agent']));
});

test('the field comparison detects removed and retyped fields', () => {
  const before = { kept: 1, unset: null, engine: { removed: null, retyped: 1 } };
  const now = { kept: 2, unset: 'set', added: 1, engine: { retyped: '1' } };
  expect(lostFields(before, now)).toEqual(['.engine.removed', '.engine.retyped']);
});
