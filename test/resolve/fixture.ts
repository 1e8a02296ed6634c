import { readFileSync } from 'node:fs';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { onTestFinished } from 'vitest';
import { AgentError } from '../../src/common/error.js';
import type { Finding } from '../../src/domain/finding.js';
import { parseDomain } from '../../src/domain/read-domain.js';
import { hostProbes, type HostProbes } from '../../src/host/probes.js';
import { resolveForImport, resolveForStart, type ImportChoices } from '../../src/resolve/resolve-domain.js';

export function domainFile(name: string): string {
  return fileURLToPath(new URL(`../fixtures/domains/${name}.xml`, import.meta.url));
}

export function domainText(name: string): string {
  return readFileSync(domainFile(name), 'utf8');
}

/** A host with the real QEMU, and only the given firmware and libvirt files. */
export async function hostWith(files: Readonly<Record<string, string | Buffer>> = {}): Promise<HostProbes> {
  const root = await mkdtemp(join(tmpdir(), 'kemari-resolve-'));
  onTestFinished(() => rm(root, { recursive: true }));
  for (const [path, content] of Object.entries(files)) {
    await mkdir(dirname(join(root, path)), { recursive: true });
    await writeFile(join(root, path), content);
  }
  return hostProbes(root);
}

/** Like {@link hostWith}, but without QEMU. Such a host imports only versioned machine types, and does so quickly. */
export async function hostWithoutQemu(files: Readonly<Record<string, string>> = {}): Promise<HostProbes> {
  return {
    ...(await hostWith(files)),
    capabilities: () => Promise.reject(new AgentError('missing-requirement', 'no QEMU')),
  };
}

export function atStart(text: string, host: HostProbes) {
  return resolveForStart(parseDomain(text, 'vm.xml'), {}, host);
}

export async function atImport(text: string, host: HostProbes, choices: Partial<ImportChoices> = {}) {
  const document = parseDomain(text, 'vm.xml');
  const report = await resolveForImport(document, { allowed: {}, bridges: [], drop: [], ...choices }, host);
  return { ...report, output: document.toString() };
}

export function textOf(findings: readonly Finding[]): string {
  return findings.map(({ text }) => text).join('\n');
}

export function lineOf(text: string, part: string): number {
  return text.split('\n').findIndex((line) => line.includes(part)) + 1;
}
