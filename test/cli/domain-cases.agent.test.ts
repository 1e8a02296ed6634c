// Runs every file of test/fixtures/domains through the real commands.
import { readdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, test } from 'vitest';
import { Host } from '../fixtures/host.js';
import { domainFile } from '../resolve/fixture.js';

/** The files that check-config refuses, and the options that import needs for each. */
const NEEDS_IMPORT: Readonly<Record<string, string>> = {
  'interface-network': '--bridge br0',
  'machine-alias': '',
  'network-boot': '--drop network-boot',
  'no-uuid': '',
};

const names = readdirSync(dirname(domainFile('any')))
  .filter((file) => file.endsWith('.xml'))
  .map((file) => file.replace('.xml', ''));

test.each(names)('%s: exit codes of check-config and import', async (name) => {
  const host = await Host.create();
  const [input, output] = [domainFile(name), join(host.folder, 'out.xml')];
  const options = NEEDS_IMPORT[name];
  expect(await host.run(`check-config ${input}`)).toMatchObject({ code: options === undefined ? 0 : 2 });
  const imported = await host.run(`import ${input} ${output}`);
  expect(imported).toMatchObject({ code: options ? 2 : 0 });
  if (options) {
    const suggested = /^ {2}kemari (import .*)$/m.exec(imported.stdout)?.[1]?.replace(/NAME$/, 'br0') ?? '';
    expect(suggested).toContain(options);
    expect(await host.run(suggested)).toMatchObject({ code: 0 });
  }
  expect(await host.run(`check-config ${output}`)).toMatchObject({ code: 0 });
});
