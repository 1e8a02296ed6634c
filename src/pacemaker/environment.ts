import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { Environment } from '../common/paths.js';

/** @throws AgentError bad-parameter: an action without a resource. */
export function resourceName(env: Environment): string {
  const instance = env['OCF_RESOURCE_INSTANCE'];
  if (instance === undefined || instance === '') {
    throw new AgentError(
      'bad-parameter',
      'OCF_RESOURCE_INSTANCE is not set: set it to the resource name when running the agent manually',
    );
  }
  // A globally unique clone's instances are called vm1:0 and vm1:1; here there is one per node.
  return instance.replace(/:\d+$/, '');
}

/** The time available to the action in milliseconds: Pacemaker's timeout minus a margin. */
export function actionBudget(env: Environment): number {
  const given = Number(env['OCF_RESKEY_CRM_meta_timeout']);
  const timeout = Number.isFinite(given) && given > 0 ? given : limits.action_ms;
  return Math.max(timeout - limits.action_margin_ms, timeout / 2);
}

/** Whether Pacemaker runs the action. Manual calls and ocf-tester set no node name. */
export function isRunByPacemaker(env: Environment): boolean {
  return (env['OCF_RESKEY_CRM_meta_on_node'] ?? '') !== '';
}

/** A recurring monitor has an interval; a probe and a call by hand have none. */
export function isRecurring(env: Environment): boolean {
  return Number(intervalOf(env)) > 0;
}

/** The interval in milliseconds, or 0 if the operation is not recurring. */
export function intervalOf(env: Environment): string {
  return env['OCF_RESKEY_CRM_meta_interval'] ?? '0';
}

/** OCF_CHECK_LEVEL, or 0 if it is missing or invalid. */
export function checkLevel(env: Environment): number {
  const level = Number(env['OCF_CHECK_LEVEL'] ?? 0);
  return Number.isFinite(level) ? level : 0;
}

/** Reads a meta attribute of the resource. Pacemaker replaces the hyphens in its name with underscores. */
export function metaAttribute(env: Environment, name: string): string | undefined {
  return env[`OCF_RESKEY_CRM_meta_${name.replaceAll('-', '_')}`];
}

/** Whether Pacemaker runs the action for an instance of a clone. */
export function isCloneInstance(env: Environment): boolean {
  return metaAttribute(env, 'clone') !== undefined;
}
