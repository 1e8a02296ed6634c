// Steps for the tests that put questions to the real scheduler, on a CIB file.
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { execa } from 'execa';
import { vi } from 'vitest';
import { completeSettings } from '../../../src/pacemaker/production-settings.js';
import { placementIn } from '../../../src/pacemaker/simulate.js';
import { CibFile } from '../../fixtures/cib-file.js';

export const NODES = ['n1', 'n2'] as const;
const TIMEOUT_MS = 60_000;

/** A protected guest on n1. The product's runs of the scheduler are counted, and use that of the Debian release, if given. */
export async function protectedCib(debian: string | undefined): Promise<CibFile> {
  const file = await CibFile.protected();
  await completeSettings(await file.read(), 'vm1');
  const bin = join(dirname(file.path), 'bin');
  const root = fileURLToPath(new URL(`../../../cache/debian-${debian ?? ''}/root`, import.meta.url));
  const libraries = `${root}/usr/lib/x86_64-linux-gnu`;
  const program =
    debian === undefined
      ? '/usr/sbin/crm_simulate'
      : `env PCMK_schema_directory=${root}/usr/share/pacemaker ${libraries}/ld-linux-x86-64.so.2 --library-path ${libraries} ${root}/usr/sbin/crm_simulate`;
  // `CibFile` must keep writing the file with the scheduler that fits the installed pcs. It asks for no graph.
  const script = `#!/bin/sh
case "$*" in *--save-graph*) ;; *) exec /usr/sbin/crm_simulate "$@" ;; esac
printf x >>${file.path}.runs
exec ${program} "$@"
`;
  await mkdir(bin);
  await writeFile(join(bin, 'crm_simulate'), script, { mode: 0o755 });
  vi.stubEnv('PATH', `${bin}:${process.env['PATH'] ?? ''}`);
  return file;
}

/** Counts the runs of the scheduler during `work`. */
export async function countRuns({ path }: CibFile, work: () => Promise<unknown>): Promise<number> {
  await writeFile(`${path}.runs`, '');
  await work();
  return (await readFile(`${path}.runs`, 'utf8')).length;
}

/** The instances of a VM after the next transition, such as `Promoted n1`. */
export async function placed(file: CibFile, resource = 'vm1'): Promise<string[]> {
  const placement = await placementIn(await file.text(), TIMEOUT_MS);
  return placement
    .filter((one) => one.resource === resource)
    .map(({ role, node }) => `${role} ${node}`)
    .sort();
}

/** An undefined value deletes the attribute. */
export async function setAttribute(
  name: string,
  value: string | undefined,
  nodes: readonly string[] = NODES,
  lifetime: 'reboot' | 'forever' = 'reboot',
): Promise<void> {
  const change = value === undefined ? '--delete' : `--update=${value}`;
  for (const node of nodes) await execa('crm_attribute', ['-N', node, '-l', lifetime, '-n', name, change]);
}

export async function setProperty(name: string, value: string): Promise<void> {
  await execa('crm_attribute', ['--type', 'crm_config', '--name', name, '--update', value]);
}

/**
 * A location constraint with one rule.
 * @param expressions such as `pingd lt 1`, or `pingd defined`
 */
export function ruleXml(
  id: string,
  resource: string,
  rule: string,
  ...expressions: readonly string[]
): string {
  const content = expressions.map((text, at) => {
    const [attribute = '', operation = '', value] = text.split(' ');
    const comparison = value === undefined ? '' : ` value="${value}"`;
    return `<expression id="${id}-${at}" attribute="${attribute}" operation="${operation}"${comparison}/>`;
  });
  return `<rsc_location id="${id}" rsc="${resource}"><rule id="${id}-rule" ${rule}>${content.join('')}</rule></rsc_location>`;
}

/** The usual connectivity rule. */
export function pingRuleXml(resource = 'vm1-clone', role = '', id = 'ping'): string {
  const rule = `score="-INFINITY" boolean-op="or"${role && ` role="${role}"`}`;
  return ruleXml(id, resource, rule, 'pingd lt 1', 'pingd not_defined');
}

/** Copies vm1 with its history, so that `count` VMs run. @returns their names */
export async function multiplyVms(file: CibFile, count: number): Promise<string[]> {
  const names = Array.from({ length: count }, (_, at) => `vm${at + 1}`);
  const parts =
    /<clone id="vm1-clone".*?<\/clone>|<lrm_resource id="vm1".*?<\/lrm_resource>|<nvpair id="status-[^>]*vm1"[^>]*>/gs;
  await file.edit((xml) =>
    xml.replace(parts, (part) => names.map((name) => part.replaceAll('vm1', name)).join('')),
  );
  return names;
}

/** Sets placement-strategy=balanced, and the memory of n1 and n2. Each VM has hv_memory=256. */
export async function limitMemory(file: CibFile, ...memory_mib: readonly number[]): Promise<void> {
  await setProperty('placement-strategy', 'balanced');
  for (const [at, mib] of memory_mib.entries())
    await file.follow(`pcs node utilization n${at + 1} cpu=64 hv_memory=${mib}`);
}
