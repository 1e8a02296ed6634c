// Scripts, configurations and stored files of release be195c3 keep working. The status fields are checked on a cluster
// (demo/verify.ts), and the disk bitmaps in native/src/disk/replication/bitmap/tests.rs.
import { DOMParser } from '@xmldom/xmldom';
import { expect, test } from 'vitest';
import manifest from '../package.json' with { type: 'json' };
import { commands } from '../src/cli/commands.js';
import { pathsOf } from '../src/common/paths.js';
import { metadataXml } from '../src/pacemaker/metadata.js';
import { DurableStore } from '../src/state/durable-state.js';
import { RELEASED, lostFields, released } from './fixtures/released.js';

test.for(['n1', 'n2'])('the released state.json of %s loads', async (node) => {
  const store = new DurableStore(pathsOf(node, { KEMARI_STATE_DIR: RELEASED }));
  expect(await store.load()).toEqual(JSON.parse(released(`${node}/state.json`)));
});

/** The names of the `tag` elements in the released and in the current metadata, optionally only those with `flag="1"`. */
function names(tag: string, flag?: string) {
  const read = (xml: string) =>
    [...new DOMParser().parseFromString(xml, 'text/xml').getElementsByTagName(tag)]
      .filter((element) => flag === undefined || element.getAttribute(flag) === '1')
      .map((element) => element.getAttribute('name'));
  return { before: read(released('meta-data.xml')), now: read(metadataXml(manifest.version)) };
}

test.for([
  ['action', names('action')],
  ['parameter', names('parameter')],
  ['reloadable parameter', names('parameter', 'reloadable')],
] as const)('the metadata has every released %s', ([, { before, now }]) => {
  expect(before).not.toEqual([]);
  expect(now).toEqual(expect.arrayContaining(before));
});

test('no parameter has become required', () => {
  const { before, now } = names('parameter', 'required');
  expect(before).toEqual(expect.arrayContaining(now));
});

test.for([
  ...['monitor', 'start', 'stop', 'promote', 'demote', 'reload-agent', 'notify', 'meta-data', 'validate-all'],
  ...['supervise', 'read-state', 'settle-state', 'tell-disk', 'man'],
  'keygen [FILE] --force --json',
  'check-config FILE --allow-qemu-commandline --json',
  'import FILE [OUTPUT] --allow-qemu-commandline --force',
  'status [RESOURCE] --json',
  'doctor --json',
  'fence-peer RESOURCE --dry-run',
])('kemari %s exists', (usage) => {
  const [name, ...words] = usage.split(' ');
  const command = commands.find((one) => one.name === name);
  expect(command).toBeDefined();
  const { switches = [], arguments: positionals = [] } = command ?? {};
  const matching = (pattern: RegExp) => words.filter((word) => pattern.test(word));
  expect(switches.map((flag) => `--${flag.name}`)).toEqual(expect.arrayContaining(matching(/^--/)));
  expect(positionals.length).toBeGreaterThanOrEqual(matching(/^[^-]/).length);
  expect(positionals.filter(({ required }) => required).length).toBeLessThanOrEqual(
    matching(/^[A-Z]/).length,
  );
});

test('every released npm script exists', () => {
  const scripts = 'bench chaos build build:ts build:native demo fuzz lint test test:fast test:unit';
  expect(Object.keys(manifest.scripts)).toEqual(expect.arrayContaining(scripts.split(' ')));
});

test('the field comparison detects removed and retyped fields', () => {
  const before = { kept: 1, unset: null, engine: { removed: null, retyped: 1 } };
  const now = { kept: 2, unset: 'set', added: 1, engine: { retyped: '1' } };
  expect(lostFields(before, now)).toEqual(['.engine.removed', '.engine.retyped']);
});
