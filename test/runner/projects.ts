// Assigns each Vitest file to a Vitest project by its path and its use of mocks.
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { PROJECT } from '../lab/project.js';

/**
 * `unit` files share a process and its loaded modules. `isolated` files are unit tests that get a process each.
 * `agent` tests run the whole agent against a mock cluster and engine. `system` tests need root, QEMU and Pacemaker.
 */
export const PROJECTS = ['unit', 'isolated', 'agent', 'system'] as const;
export type Project = (typeof PROJECTS)[number];

function projectOf(file: string): Project {
  if (/^test\/(?:lab|scenarios)\//.test(file)) return 'system';
  if (file.endsWith('.agent.test.ts')) return 'agent';
  // Mock modules, fake timers and stubbed variables would affect the other files of a shared process.
  return /\bvi\b/.test(readFileSync(join(PROJECT, file), 'utf8')) ? 'isolated' : 'unit';
}

/** The test files of a project, relative to the repository. */
export function filesOf(project: Project): string[] {
  return readdirSync(join(PROJECT, 'test'), { recursive: true, encoding: 'utf8' })
    .map((file) => `test/${file}`)
    .filter((file) => file.endsWith('.test.ts') && projectOf(file) === project);
}
