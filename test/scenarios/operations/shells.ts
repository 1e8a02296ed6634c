// Equivalent pcs and crmsh commands.
import { createCommand, moveCommand, explicitParameters } from '../../lab/kemari/resource.js';
import type { Lab } from '../../lab/lab.js';
import { RESOURCE } from '../protected-guest.js';

type Command = readonly string[];

export interface Shell {
  readonly name: string;
  create(lab: Lab): Command;
  set(parameter: string, value: string): Command;
  /** Switches the guest over to `node`. */
  move(node: string): Command;
  /** Bans the Promoted role from `node`. */
  ban(node: string): readonly Command[];
  clear(): readonly Command[];
  standby(node: string): Command;
  online(node: string): Command;
  maintenance(on: boolean): Command;
  /** Clears the operation history and probes the resource again. */
  reprobe(): readonly Command[];
  disable(): Command;
  enable(): Command;
  remove(): readonly Command[];
  /** Runs one local monitor action and exits with its code. */
  monitor(): Command;
}

const CLONE = `${RESOURCE}-clone`;

const pcs: Shell = {
  name: 'pcs',
  create: () => createCommand(RESOURCE),
  set: (parameter, value) => ['pcs', 'resource', 'update', RESOURCE, `${parameter}=${value}`],
  move: (node) => moveCommand(RESOURCE, node),
  ban: (node) => [['pcs', 'resource', 'ban', CLONE, node, '--promoted']],
  clear: () => [['pcs', 'resource', 'clear', CLONE]],
  standby: (node) => ['pcs', 'node', 'standby', node],
  online: (node) => ['pcs', 'node', 'unstandby', node],
  maintenance: (on) => ['pcs', 'property', 'set', `maintenance-mode=${String(on)}`],
  reprobe: () => [
    ['pcs', 'resource', 'cleanup', RESOURCE],
    ['pcs', 'resource', 'refresh', RESOURCE],
  ],
  disable: () => ['pcs', 'resource', 'disable', CLONE],
  enable: () => ['pcs', 'resource', 'enable', CLONE],
  remove: () => [['pcs', 'resource', 'delete', RESOURCE]],
  monitor: () => ['pcs', 'resource', 'debug-monitor', RESOURCE],
};

const crmsh: Shell = {
  name: 'crmsh',
  // Load both together, or Pacemaker would start the primitive without its clone.
  create: (lab) => ['bash', '-c', 'crm --force configure load update - <<<"$0"', configurationOf(lab)],
  set: (parameter, value) => ['crm', 'resource', 'param', RESOURCE, 'set', parameter, value],
  // A location preference is enough, because both nodes run an instance.
  move: (node) => ['crm', 'resource', 'move', CLONE, node],
  // crmsh cannot ban one role, so the node also has no replica until the ban is cleared.
  ban: (node) => [['crm', 'resource', 'ban', CLONE, node]],
  clear: () => [['crm', 'resource', 'clear', CLONE]],
  standby: (node) => ['crm', 'node', 'standby', node],
  online: (node) => ['crm', 'node', 'online', node],
  maintenance: (on) => ['crm', '--force', 'configure', 'property', `maintenance-mode=${String(on)}`],
  reprobe: () => [
    ['crm', 'resource', 'cleanup', RESOURCE],
    ['crm', 'resource', 'refresh', RESOURCE],
  ],
  disable: () => ['crm', 'resource', 'stop', CLONE],
  enable: () => ['crm', 'resource', 'start', CLONE],
  remove: () => [
    ['crm', 'resource', 'stop', CLONE],
    ['crm_resource', '--wait'],
    ['crm', '--force', 'configure', 'delete', CLONE],
    ['crm', '--force', 'configure', 'delete', RESOURCE],
  ],
  // crmsh has no equivalent of debug-monitor.
  monitor: () => ['crm_resource', '--force-check', '--resource', RESOURCE],
};

function configurationOf(lab: Lab): string {
  const parameters = Object.entries(explicitParameters(lab, RESOURCE)).map(
    ([name, value]) => `${name}="${value}"`,
  );
  return [
    `primitive ${RESOURCE} ocf:kemari:vm params ${parameters.join(' ')} op start timeout=120s op stop timeout=120s op promote timeout=60s on-fail=demote op demote timeout=120s op monitor interval=5s role=Promoted timeout=20s on-fail=demote op monitor interval=6s role=Unpromoted timeout=20s`,
    `clone ${CLONE} ${RESOURCE} meta promotable=true promoted-max=1 clone-max=2 notify=false interleave=true priority=1`,
  ].join('\n');
}

export const SHELLS: readonly Shell[] = [pcs, crmsh];
