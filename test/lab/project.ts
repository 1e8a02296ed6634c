// Finds the repository root by searching upwards, because tests run from test/ and bundles from cache/.
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

function findProject(folder: string): string {
  if (existsSync(join(folder, 'package.json'))) return folder;
  const parent = dirname(folder);
  if (parent === folder) throw new Error('package.json not found: run the tests from a Kemari checkout');
  return findProject(parent);
}

/** The repository root. */
export const PROJECT = findProject(dirname(fileURLToPath(import.meta.url)));
