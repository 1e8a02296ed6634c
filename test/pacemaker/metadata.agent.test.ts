import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { execa } from 'execa';
import { expect, inject, test } from 'vitest';
import { INSTALLED_DTD, OWN_DTD } from '../fixtures/own-dtd.js';
import { parameterList } from '../../src/pacemaker/parameters.js';
import { testWith } from '../fixtures/prerequisites.js';

/** Runs meta-data with an empty environment, as pcs does. */
async function metadata(): Promise<string> {
  const asked = await execa(process.execPath, [inject('kemari'), 'meta-data', 'ignored'], {
    extendEnv: false,
    env: {},
  });
  return asked.stdout;
}

test('metadata names every parameter and action', async () => {
  const xml = await metadata();
  for (const [name] of parameterList) expect(xml).toContain(`<parameter name="${name}"`);
  for (const action of ['start', 'stop', 'promote', 'demote', 'notify', 'meta-data', 'validate-all']) {
    expect(xml).toContain(`<action name="${action}"`);
  }
  expect(xml).toContain('role="Promoted"');
  expect(xml).toContain('role="Unpromoted"');
});

const dtd = '/usr/share/resource-agents';
const xmllint = '/usr/bin/xmllint';

/** The additions of OCF 1.1 to OCF 1.0. */
const LATER = `<!ATTLIST action name CDATA #REQUIRED>
  <!ATTLIST parameter unique-group CDATA #IMPLIED reloadable (0|1) #IMPLIED>`;
testWith(`${dtd}/ra-api-1.dtd`, xmllint).for([
  ['its own DTD', `SYSTEM "${fileURLToPath(OWN_DTD)}"`],
  ['the OCF 1.0 DTD with the 1.1 additions', `SYSTEM "ra-api-1.dtd" [${LATER}]`],
])('metadata is valid by %s', async ([, declared = '']) => {
  const xml = (await metadata()).replace(`SYSTEM "${INSTALLED_DTD}"`, declared);
  expect(xml).toContain(declared);
  const checked = await execa(xmllint, ['--noout', '--valid', '-'], { input: xml, cwd: dtd, reject: false });
  expect(checked).toMatchObject({ exitCode: 0, stderr: '' });
});

test('metadata has no DTD declarations, for which Pacemaker 3 logs failed assertions', async () => {
  expect((await metadata()).match(/<![^-]/g)).toHaveLength(1);
});

/** Returns xmllint's validation errors, or an empty string. */
async function schemaErrors(schema: string, xml: string): Promise<string> {
  const args = ['--noout', '--nonet', '--relaxng', schema, '-'];
  const { exitCode, stderr } = await execa(xmllint, args, { input: xml, reject: false });
  return exitCode === 0 ? '' : stderr;
}

// The standard's own schema is in no package of Debian 12; Pacemaker 3 has a copy of it.
const PCS_SCHEMA = '/usr/share/pcs/data/ocf-1.1.rng';
const schemas = [PCS_SCHEMA, '/usr/share/pacemaker/api/ocf-ra-1.1.rng'].filter(
  (schema, index) => index === 0 || existsSync(schema),
);
testWith(PCS_SCHEMA, xmllint).for(schemas)('metadata is valid by the OCF 1.1 schema %s', async (schema) => {
  expect(await schemaErrors(schema, await metadata())).toBe('');
});

const ofAgents = `${dtd}/metadata.rng`;
testWith(ofAgents, xmllint)(
  'metadata matches the resource-agents schema, except for the reloadable attribute',
  async () => {
    const xml = await metadata();
    expect(await schemaErrors(ofAgents, xml.replaceAll(/ reloadable="[01]"/g, ''))).toBe('');
  },
);

test('every parameter has a type that OCF 1.1 knows', async () => {
  const types = [...(await metadata()).matchAll(/<content type="([^"]*)"/g)].map(([, type]) => type);
  expect(types).toHaveLength(parameterList.length);
  for (const type of types) expect(['boolean', 'integer', 'string']).toContain(type);
});

test('every parameter is reloadable', async () => {
  const xml = await metadata();
  for (const [name] of parameterList)
    expect(xml).toContain(`<parameter name="${name}" required="0" reloadable="1">`);
});
