// Assigns each Vitest file to a Vitest project by its path.
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { PROJECT } from '../lab/project.js';

/** `agent` tests run the whole agent against a mock cluster and engine. `system` tests need root, QEMU and Pacemaker. */
export const PROJECTS = ['unit', 'agent', 'system'] as const;
export type Project = (typeof PROJECTS)[number];

function projectOf(file: string): Project {
  if (/^test\/(?:lab|scenarios)\//.test(file)) return 'system';
  return file.endsWith('.agent.test.ts') ? 'agent' : 'unit';
}

/** The test files of a project, relative to the repository. */
export function filesOf(project: Project): string[] {
  return readdirSync(join(PROJECT, 'test'), { recursive: true, encoding: 'utf8' })
    .map((file) => `test/${file}`)
    .filter((file) => file.endsWith('.test.ts') && projectOf(file) === project);
}
