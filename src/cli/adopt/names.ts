// The resource that belongs to the argument of `kemari adopt` and `kemari release`.
import { existsSync } from 'node:fs';
import { resourceOfArgument } from '../../actions/context.js';
import type { Environment } from '../../common/paths.js';
import { resourceOf, safeName } from '../import-domain.js';
import { defaultPath } from '../import-steps.js';
import { savedPath } from './saved-definition.js';

/** A domain name need not be a valid resource name. Pure. */
export function resourceToAdopt(name: string): string {
  return /^[A-Za-z_][\w.-]*$/.test(name) ? name : resourceOf(safeName(name) ?? '');
}

/** The name that adopt has accepted takes precedence over the spellings of `pcs status`, such as vm1-clone. */
export function resourceToRelease(name: string, env: Environment, exists = existsSync): string {
  const adopted = resourceToAdopt(name);
  return exists(savedPath(adopted)) || exists(defaultPath(adopted)) ? adopted : resourceOfArgument(name, env);
}
