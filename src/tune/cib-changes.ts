// The changes in the CIB. They use Pacemaker's own tools, so they work with pcs and with crmsh. Pure.
import type { VmSettings } from '../doctor/settings.js';
import { LOAD_CHECK_S, LOWEST_THRESHOLD } from '../pacemaker/action-limit.js';
import { pairsOf } from '../pacemaker/resources.js';
import type { Change, CommandLine } from './change.js';
import type { GapEvidence } from './evidence.js';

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

const idsOf = (vms: readonly VmSettings[]): string => vms.map(({ id }) => id).join(', ');
const witnessOf = ({ environment }: VmSettings): string | undefined => environment['OCF_RESKEY_witness'];

export function witnessChange(vms: readonly (readonly [vm: VmSettings, hosts: readonly string[]])[]): Change {
  const values = new Set(vms.map(([, hosts]) => `"${hosts.join(' ')}"`));
  return {
    id: 'witness',
    summary: `Set witness=${[...values].join(' or ')} for ${idsOf(vms.map(([vm]) => vm))}`,
    benefit: "After a node failure, the witness's grant replaces the wait for the fencing.",
    risk: 'If the witness and a node fail at the same time, the guest waits for one of them or for "kemari disarm". If a secondary or a sync link stalls for a second, the guest is unprotected until a resync has ended.',
    other_resources: 'None.',
    commands: vms.flatMap(([vm, hosts]) => [
      // An armed pair keeps its ticket for as long as the parameter names the issuer.
      ...(witnessOf(vm) === undefined ? [] : [setOnPrimitive(vm.id, [], 'witness', undefined)]),
      setOnPrimitive(vm.id, [], 'witness', hosts.join(' ')),
    ]),
    undo: vms.map(([vm]) => setOnPrimitive(vm.id, [], 'witness', witnessOf(vm))),
  };
}

/** Removes the witness from VMs whose cluster does not support one. */
export function witnessRemoval(vms: readonly VmSettings[]): Change {
  return {
    id: 'witness',
    summary: `Remove the parameter witness from ${idsOf(vms)}`,
    benefit: 'The witness and the quorum cannot choose different nodes.',
    risk: 'After a node failure, the guest waits for the fencing.',
    other_resources: 'None.',
    commands: vms.map(({ id }) => setOnPrimitive(id, [], 'witness', undefined)),
    undo: vms.map((vm) => setOnPrimitive(vm.id, [], 'witness', witnessOf(vm))),
  };
}

export const JOURNAL_RISK =
  "If the surviving node is destroyed before the old primary is fenced and the journal is merged, the guest loses those seconds' confirmed writes.";

export function journalChange(vms: readonly VmSettings[]): Change {
  const [name, mib] = ['failover_journal_mib', '256'];
  return {
    id: 'journal',
    summary: `Set ${name}=${mib} for ${idsOf(vms)}`,
    benefit:
      'A guest with shared disks resumes before the fencing ends, and writes to a local journal until then.',
    risk: JOURNAL_RISK,
    other_resources: `During a failover, each journal takes up to ${2 * Number(mib)} MiB of memory and of local disk space.`,
    commands: vms.map(({ id }) => setOnPrimitive(id, [], name, mib)),
    undo: vms.map(({ id, environment }) => setOnPrimitive(id, [], name, environment[`OCF_RESKEY_${name}`])),
  };
}

/** The primitive's value overrides all others, and does not reach the other members of a group. */
function metaChange(
  vms: readonly VmSettings[],
  name: 'requires' | 'migration-threshold',
  value: string,
): Pick<Change, 'id' | 'summary' | 'commands' | 'undo'> {
  const own = ({ resource: { path } }: VmSettings) =>
    path.slice(-1).map((primitive) => pairsOf(primitive, 'meta_attributes').get(name))[0];
  return {
    id: name,
    summary: `Set the meta attribute ${name}=${value} for ${idsOf(vms)}`,
    commands: vms.map(({ id }) => setOnPrimitive(id, ['--meta'], name, value)),
    undo: vms.map((vm) => setOnPrimitive(vm.id, ['--meta'], name, own(vm))),
  };
}

export function requiresChange(vms: readonly VmSettings[]): Change {
  return {
    ...metaChange(vms, 'requires', 'quorum'),
    benefit: 'Pacemaker promotes the replica while the fencing runs.',
    risk: 'If there is no grant and the fencing fails or starts late, Pacemaker records a failed promote action. It keeps the replica and promotes it after the fencing.',
    other_resources:
      'They still wait for the fencing. If there is no grant, a second fencing attempt starts about 2 s later. If the DC is also busy, the first attempt starts about 2 s later for each VM.',
  };
}

/** Reverts `requiresChange` where it is of no use or unsafe. */
export function requiresRemoval(vms: readonly VmSettings[]): Change {
  return {
    ...metaChange(vms, 'requires', 'fencing'),
    benefit: 'A promote action that waits cannot block the fencing.',
    risk: 'After the loss of the primary, the guest waits for the fencing.',
    other_resources: 'None.',
  };
}

export function thresholdChange(vms: readonly VmSettings[]): Change {
  return {
    ...metaChange(vms, 'migration-threshold', 'INFINITY'),
    benefit: 'A promote action that cannot proceed may fail early, and Pacemaker still keeps the replica.',
    risk: 'Repeated failures no longer ban the VM from a node. A failed start still does.',
    other_resources: 'None.',
  };
}

const PROPERTIES = {
  'no-quorum-policy': {
    benefit: 'Pacemaker keeps the guests of a node that loses quorum, and starts or promotes nothing there.',
    risk: 'A node that is cut off runs its guests until it is fenced. An unprotected guest keeps answering there.',
    other_resources:
      'They also keep running on a node without quorum, until that node is fenced. One that does not require fencing can run on two nodes meanwhile.',
  },
  'transition-delay': {
    benefit: "The scheduler sees all effects of a node's loss at once, so none postpones the promotion.",
    risk: 'Each fencing attempt and each failover starts that much later.',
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
} as const;

export type Property = keyof typeof PROPERTIES;

/** @param value undefined removes the property */
function setProperty(name: string, value: string | undefined): CommandLine {
  const edit = value === undefined ? ['--delete'] : ['--update', value];
  return ['crm_attribute', '--type', 'crm_config', '--name', name, ...edit];
}

type Effects = Pick<Change, 'benefit' | 'risk' | 'other_resources'>;

function settingChange(name: string, value: string, previous: string | undefined, effects: Effects): Change {
  return {
    id: 'property',
    summary: `Set the cluster property ${name}=${value}`,
    ...effects,
    commands: [setProperty(name, value)],
    undo: [setProperty(name, previous)],
  };
}

export function propertyChange(name: Property, value: string, previous: string | undefined): Change {
  return settingChange(name, value, previous, PROPERTIES[name]);
}

/** With diskless SBD, the policy decides only what happens until the node resets. */
export function freezeUnderSbdChange(previous: string | undefined): Change {
  return settingChange('no-quorum-policy', 'freeze', previous, {
    benefit: 'A node keeps its guests if its quorum returns within SBD_WATCHDOG_TIMEOUT.',
    risk: 'SBD still resets a node that stays without quorum, and that ends its guests. An unprotected guest keeps answering until then.',
    other_resources: 'They also keep running on a node without quorum, until that node resets.',
  });
}

const FENCING_TIMEOUTS = {
  'watchdog-timeout': {
    benefit: 'A lost node has surely reset when its fencing ends.',
    risk: 'A fencing with the watchdog takes that long. A guest without a witness waits for it.',
    other_resources: 'They wait that long after a node failure.',
  },
  timeout: {
    benefit: 'A fencing does not time out while it waits for the watchdog.',
    risk: 'A fence device that hangs delays the fencing for that long.',
    other_resources: 'They also wait for such a device.',
  },
} as const;

export function fencingTimeoutChange(
  { settings, properties }: GapEvidence,
  suffix: keyof typeof FENCING_TIMEOUTS,
  ms: number,
): Change {
  const name = `${settings.timeouts.prefix}-${suffix}`;
  return settingChange(name, `${ms / 1000}`, properties.get(name), FENCING_TIMEOUTS[suffix]);
}

/**
 * See `pacemaker/action-limit.ts`.
 * @param threshold the value of `load-threshold` before and after this change
 */
export function actionLimitChange(
  limit: number,
  previous: string | undefined,
  threshold: string | undefined,
): Change {
  const apply = (value: string | undefined): CommandLine[] => [
    setProperty('node-action-limit', value),
    setProperty('load-threshold', LOWEST_THRESHOLD),
    ['sleep', `${LOAD_CHECK_S}`],
    setProperty('load-threshold', threshold),
  ];
  return {
    id: 'property',
    summary: `Set the cluster property node-action-limit=${limit}`,
    benefit: `A node promotes all VMs at once. The nodes apply the limit when their load level changes, so tune lowers load-threshold for ${LOAD_CHECK_S} s.`,
    risk: 'For about a minute, each node runs one action at a time. Afterwards, it can start more guests at the same time.',
    other_resources: 'The same applies to their actions.',
    commands: apply(`${limit}`),
    undo: apply(previous),
    restore: setProperty('load-threshold', threshold),
  };
}
