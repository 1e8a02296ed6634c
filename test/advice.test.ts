// Rules for every message and help text that can lead an operator to lose data.
import { readFileSync, readdirSync } from 'node:fs';
import { expect, test } from 'vitest';
import { commands } from '../src/cli/commands.js';
import { formatCondition, parseCondition } from '../src/supervisor/model/condition.js';

test.each([
  'disarm',
  'disarm --cold-boot',
  'disarm --force',
  'drill',
  'drill --fence',
  'force-boot',
  'import --drop',
  'import --force',
  'invalidate',
  'invalidate --force',
  'keygen --force',
  'reset',
  'restore',
  'restore --force',
  'tune --failover-journal',
])('the help of kemari %s says what can be lost', (line) => {
  const [name, flag] = line.split(' --');
  const { description, switches = [], options = [] } = commands.find((one) => one.name === name) ?? {};
  const help =
    flag === undefined ? description : [...switches, ...options].find((one) => one.name === flag)?.summary;
  expect(help).toMatch(/\blos(?:t|es?)\b/);
});

/** A remedy that can lose data. */
const LOSSY =
  /(?:run|use|(?<!import again )with|add|:) (?:kemari (?:invalidate|force-boot)|--force)|\bdelete (?:\$?\{|the file)/;
/** Shows that another remedy, a precaution or a condition precedes it. */
const PRECEDED = /[,;] (?:or|then|if)\b|\buntil you|\bin that case/;

test('no message starts its advice with a remedy that can lose data', () => {
  const lines = ['src/', 'native/src/'].flatMap((folder) => {
    const root = new URL(`../${folder}`, import.meta.url);
    return readdirSync(root, { recursive: true, encoding: 'utf8' })
      .filter((path) => /\.(?:ts|rs)$/.test(path) && !/\btests\b|^doctor\/examine-firewall/.test(path))
      .flatMap((path) => readFileSync(new URL(path, root), 'utf8').split('\n'));
  });
  const messages = lines.filter(
    (line) => LOSSY.test(line) && !/^\s*(?:\/\/|\/?\*)|failed to delete/.test(line),
  );
  expect(messages.length).toBeGreaterThan(10);
  expect(messages.filter((line) => !PRECEDED.test(line.slice(0, line.search(LOSSY))))).toEqual([]);
});

test.each([500, 50_000])(
  'a node attribute keeps the remedy after %i characters of external text',
  (length) => {
    const reason = `QEMU failed: ${'x'.repeat(length)}; install the same QEMU on both nodes`;
    const value = formatCondition({ name: 'unprotected', since_ms: null, reason });
    expect(value.length).toBeLessThan(5000);
    expect(parseCondition(value)?.reason).toMatch(/^QEMU failed: x.*x; install the same QEMU on both nodes$/);
  },
);
