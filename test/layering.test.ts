import { readFile, readdir } from 'node:fs/promises';
import { dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';

/** The other directories that each directory of src may import. See docs/internals/architecture.md. */
const allowed: Readonly<Record<string, readonly string[]>> = {
  common: [],
  pacemaker: ['common'],
  domain: ['common'],
  resolve: ['host', 'domain', 'common'],
  config: ['resolve', 'host', 'domain', 'pacemaker', 'common'],
  engine: ['common'],
  host: ['common'],
  history: ['pacemaker', 'common'],
  witness: ['pacemaker', 'common'],
  fencing: ['witness', 'state', 'engine', 'pacemaker', 'common'],
  tune: ['witness', 'doctor', 'pacemaker', 'common'],
  doctor: ['pacemaker', 'common'],
  state: ['engine', 'config', 'domain', 'common'],
  ownership: ['state', 'config', 'host', 'domain', 'pacemaker', 'common'],
  supervisor: [
    'history',
    'ownership',
    'witness',
    'state',
    'fencing',
    'engine',
    'pacemaker',
    'config',
    'host',
    'common',
  ],
  actions: [
    'history',
    'ownership',
    'supervisor',
    'state',
    'fencing',
    'engine',
    'config',
    'host',
    'domain',
    'pacemaker',
    'common',
  ],
  disks: [
    'history',
    'ownership',
    'actions',
    'supervisor',
    'state',
    'fencing',
    'config',
    'host',
    'domain',
    'pacemaker',
    'common',
  ],
  monitoring: ['history', 'supervisor', 'state', 'engine', 'pacemaker', 'common'],
  alert: ['monitoring', 'history', 'pacemaker', 'common'],
  selftest: ['config', 'resolve', 'host', 'domain', 'pacemaker', 'common'],
  trial: [
    'disks',
    'actions',
    'state',
    'engine',
    'config',
    'resolve',
    'host',
    'domain',
    'pacemaker',
    'common',
  ],
  libvirt: [
    ...['monitoring', 'actions', 'supervisor', 'state', 'engine'],
    ...['config', 'host', 'domain', 'pacemaker', 'common'],
  ],
  cli: [
    'alert',
    'history',
    'ownership',
    'selftest',
    'trial',
    'libvirt',
    'witness',
    'disks',
    'monitoring',
    'actions',
    'supervisor',
    'state',
    'engine',
    'doctor',
    'tune',
    'fencing',
    'config',
    'resolve',
    'host',
    'domain',
    'pacemaker',
    'common',
  ],
  '.': ['cli', 'actions', 'pacemaker', 'common'],
};
const source = join(dirname(fileURLToPath(import.meta.url)), '..', 'src');

async function importsOf(file: string): Promise<{ readonly target: string; readonly lazy: boolean }[]> {
  const text = await readFile(join(source, file), 'utf8');
  return [...text.matchAll(/^import (type )?[^;]*?from '([^']+)'|import\('([^']+)'\)/gm)]
    .filter((match) => match[1] === undefined)
    .map((match) => ({ target: match[2] ?? match[3] ?? '', lazy: match[3] !== undefined }));
}

async function files(): Promise<string[]> {
  return (await readdir(source, { recursive: true })).filter((file) => file.endsWith('.ts'));
}

/** Subfolders belong to the layer of their top-level folder. */
function layerOf(file: string): string {
  return dirname(file).split('/')[0] ?? '.';
}

test('imports go one way', async () => {
  for (const file of await files()) {
    const folder = layerOf(file);
    for (const { target } of (await importsOf(file)).filter((one) => one.target.startsWith('.'))) {
      const to = layerOf(relative(source, join(source, dirname(file), target)));
      expect([file, [folder, ...(allowed[folder] ?? [])]]).toEqual([file, expect.arrayContaining([to])]);
    }
  }
});

/** The folders of src/supervisor. Each may import only those before it, and the files at its top level import any. */
const supervisorLayers = [
  ...['model', 'cluster', 'process', 'freeze', 'network', 'health', 'client', 'boot', 'journal'],
  ...['history', 'instance', 'witness', 'settings', 'fencing', 'operations', '.'],
];

test('imports go one way inside the supervisor, including those of types', async () => {
  const root = join(source, 'supervisor');
  const upward: string[] = [];
  for (const file of (await readdir(root, { recursive: true })).filter((one) => one.endsWith('.ts'))) {
    expect(supervisorLayers).toContain(dirname(file));
    for (const [, target = ''] of (await readFile(join(root, file), 'utf8')).matchAll(/ from '(\.[^']+)'/g)) {
      const to = dirname(join(dirname(file), target));
      if (supervisorLayers.indexOf(to) > supervisorLayers.indexOf(dirname(file)))
        upward.push(`${file}: ${target}`);
    }
  }
  expect(upward).toEqual([]);
});

test('in the supervisor, one module writes the node attributes', async () => {
  const writers: string[] = [];
  for (const file of (await files()).filter((one) => layerOf(one) === 'supervisor'))
    if (/\b(set|delete)(Private|Dampened)?Attribute\b/.test(await readFile(join(source, file), 'utf8')))
      writers.push(file);
  // Actions use the other two while no supervisor runs.
  expect(writers.sort()).toEqual([
    'supervisor/boot/attributes.ts',
    'supervisor/cluster/own-attributes.ts',
    'supervisor/process/kill-all.ts',
  ]);
});

/** The external modules that these files import transitively, excluding dynamic imports. */
async function outsideModules(...entries: readonly string[]): Promise<string[]> {
  const seen = new Set<string>();
  const modules = new Set<string>();
  const visit = async (file: string): Promise<void> => {
    if (seen.has(file)) return;
    seen.add(file);
    for (const { target, lazy } of await importsOf(file)) {
      if (lazy) continue;
      if (target.startsWith('.')) await visit(join(dirname(file), target).replace(/\.js$/, '.ts'));
      else modules.add(target);
    }
  };
  for (const entry of entries) await visit(entry);
  return [...modules].sort();
}

test('monitor and meta-data import only a few built-in modules', async () => {
  expect(await outsideModules('main.ts', 'actions/monitor/index.ts')).toEqual([
    'node:fs',
    'node:net',
    'node:path',
  ]);
  expect(await outsideModules('main.ts', 'actions/meta-data.ts')).toEqual(['node:fs', 'node:net']);
});

test('only the listed modules spawn processes', async () => {
  const starters: string[] = [];
  for (const file of await files()) {
    const targets = (await importsOf(file)).map(({ target }) => target);
    expect([file, targets.includes('node:child_process')]).toEqual([file, false]);
    if (targets.includes('execa')) starters.push(file);
  }
  expect(starters.sort()).toEqual([
    'actions/background-process.ts',
    'actions/monitor/scripts.ts',
    'actions/monitor/stall-watch.ts',
    'actions/offline/state-process.ts',
    'alert/deliver.ts',
    'cli/adopt/session.ts',
    'cli/drill/ping.ts',
    'cli/guest/console.ts',
    'common/line-exchange.ts',
    'config/ceph-capability.ts',
    'disks/backup-job/directory-lock.ts',
    'disks/copy-process.ts',
    'disks/merge-process.ts',
    'disks/write-image.ts',
    'engine/child.ts',
    'engine/identify.ts',
    'engine/network-cleanup.ts',
    'engine/probe.ts',
    'host/convert-tpm.ts',
    'host/disk-facts.ts',
    'host/file-fingerprint.ts',
    'host/images.ts',
    'host/look-up.ts',
    'host/mounts.ts',
    'host/piped-tool.ts',
    'host/qemu.ts',
    'host/reachable.ts',
    'host/seabios.ts',
    'host/smart.ts',
    'host/sync-link.ts',
    'host/xen/installation.ts',
    'host/xen/xl.ts',
    'pacemaker/node-maintenance.ts',
    'pacemaker/tools.ts',
    'selftest/run.ts',
    'state/disk-copies.ts',
    'supervisor/boot/start-check.ts',
    'supervisor/client/start-supervisor.ts',
    'supervisor/syslog.ts',
    'trial/engine.ts',
  ]);
});

test('each workaround for Pacemaker names the versions that need it', async () => {
  const workarounds = (await files()).filter((file) => dirname(file) === 'pacemaker/workarounds');
  expect(workarounds).not.toEqual([]);
  for (const file of workarounds) {
    const [header] = (await readFile(join(source, file), 'utf8')).split('\nimport ');
    expect(header, file).toMatch(/^\/\/ Pacemaker versions: /m);
  }
});
