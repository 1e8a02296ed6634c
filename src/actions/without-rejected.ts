import { readFileSync } from 'node:fs';
import type { Environment } from '../common/paths.js';
import type { SettingsRecord } from '../state/settings-record.js';

/**
 * Replaces the parameters that the supervisor has rejected with the values in effect. Promote calls this during a
 * failover, so it does not load the schema of the record. Never throws.
 */
export function withoutRejected(run_dir: string, env: Environment): Environment {
  try {
    const { values, rejected } = JSON.parse(
      readFileSync(`${run_dir}/settings.json`, 'utf8'),
    ) as SettingsRecord;
    const kept = Object.keys(rejected).map((name) => [`OCF_RESKEY_${name}`, values[name]] as const);
    return { ...env, ...Object.fromEntries(kept) };
  } catch {
    return env;
  }
}
