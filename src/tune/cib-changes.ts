// The changes in the CIB. They use Pacemaker's own tools, so they work with pcs and with crmsh. Pure.
import type { VmSettings } from '../doctor/settings.js';
import { pairsOf } from '../pacemaker/resources.js';
import type { Change, CommandLine } from './change.js';

/** @param value undefined removes the setting */
function setOnPrimitive(
  id: string,
  kind: readonly string[],
  name: string,
  value: string | undefined,
): CommandLine {
  const edit =
    value === undefined
      ? ['--delete-parameter', name]
      : ['--set-parameter', name, '--parameter-value', value];
  // Without --force, crm_resource writes to the clone.
  return ['crm_resource', '--resource', id, ...kind, '--force', ...edit];
}

export function witnessChange(vms: readonly (readonly [id: string, hosts: readonly string[]])[]): Change {
  const values = new Set(vms.map(([, hosts]) => `"${hosts.join(' ')}"`));
  return {
    id: 'witness',
    summary: `Set witness=${[...values].join(' or ')} for ${vms.map(([id]) => id).join(', ')}`,
    benefit: "After a node failure, the witness's grant replaces the wait for the fencing.",
    risk: 'If the witness and a node fail at the same time, the guest waits for one of them or for "kemari disarm".',
    other_resources: 'None.',
    commands: vms.map(([id, hosts]) => setOnPrimitive(id, [], 'witness', hosts.join(' '))),
    undo: vms.map(([id]) => setOnPrimitive(id, [], 'witness', undefined)),
  };
}

/** The primitive's value overrides all others, and does not reach the other members of a group. */
export function requiresChange(vms: readonly VmSettings[]): Change {
  const own = ({ resource: { path } }: VmSettings) =>
    path.slice(-1).map((primitive) => pairsOf(primitive, 'meta_attributes').get('requires'))[0];
  return {
    id: 'requires',
    summary: `Set the meta attribute requires=quorum for ${vms.map(({ id }) => id).join(', ')}`,
    benefit: 'Pacemaker promotes the replica while the fencing runs.',
    risk: 'Without a grant, the promote action waits for the fencing, and that time counts against its timeout.',
    other_resources: 'None. They still wait for the fencing.',
    commands: vms.map(({ id }) => setOnPrimitive(id, ['--meta'], 'requires', 'quorum')),
    undo: vms.map((vm) => setOnPrimitive(vm.id, ['--meta'], 'requires', own(vm))),
  };
}

const PROPERTIES = {
  'transition-delay': {
    benefit: "The scheduler sees all effects of a node's loss at once, so none postpones the promotion.",
    risk: 'None.',
    other_resources: 'Every reaction of the cluster starts that much later.',
  },
  'load-threshold': {
    benefit: 'A busy cluster still runs the promotion beside the fencing. This applies within 30 s.',
    risk: 'Pacemaker no longer slows down on a node with a high load average.',
    other_resources: 'Their actions also run in parallel on a busy node, and can take longer there.',
  },
  'batch-limit': {
    benefit: 'The promotions run beside the fencing and beside each other.',
    risk: 'Only node-action-limit bounds the number of parallel actions.',
    other_resources: 'More of their actions run in parallel.',
  },
  'node-action-limit': {
    benefit:
      'A node promotes all VMs at once. This applies when its load level next changes, or Pacemaker restarts on it.',
    risk: 'A node can start more guests at the same time.',
    other_resources: 'More of their actions run in parallel.',
  },
} as const;

export type Property = keyof typeof PROPERTIES;

export function propertyChange(name: Property, value: string, previous: string | undefined): Change {
  const set = (to: string | undefined): CommandLine => [
    'crm_attribute',
    ...['--type', 'crm_config', '--name', name],
    ...(to === undefined ? ['--delete'] : ['--update', to]),
  ];
  return {
    id: 'property',
    summary: `Set the cluster property ${name}=${value}`,
    ...PROPERTIES[name],
    commands: [set(value)],
    undo: [set(previous)],
  };
}
