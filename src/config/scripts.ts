// The scripts that the parameters monitor_scripts and host_scripts name.
import { constants } from 'node:fs';
import { access, stat } from 'node:fs/promises';
import { AgentError, messageOf, systemCodeOf } from '../common/error.js';
import type { ParameterValues } from '../pacemaker/parameters.js';

export type ScriptParameter = 'monitor_scripts' | 'host_scripts';

/** Names a script in a message, so that the reader finds its parameter. */
export function scriptName(parameter: ScriptParameter, script: string): string {
  return `${parameter === 'host_scripts' ? 'host' : 'monitor'} script ${script}`;
}

/** @throws AgentError missing-requirement */
export async function checkScripts(parameter: ScriptParameter, values: ParameterValues): Promise<void> {
  for (const script of values[parameter]) {
    try {
      if (!(await stat(script)).isFile()) throw new Error('not a regular file');
      await access(script, constants.X_OK);
    } catch (error) {
      throw new AgentError(
        'missing-requirement',
        `${scriptName(parameter, script)} cannot be run on this host (${systemCodeOf(error) ?? messageOf(error)}): install it with mode 755`,
        { cause: error },
      );
    }
  }
}
