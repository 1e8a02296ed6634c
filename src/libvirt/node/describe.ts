// Decides how a resource appears to a libvirt client on this node. Pure.
import { printable } from '../../common/printable.js';
import type { Protection } from '../../monitoring/overview.js';
import type { ChangedMedia } from '../../state/changed-media.js';
import { awaitsPromotion } from '../../supervisor/model/status-attribute.js';
import type { Domain, DomainState } from '../domain.js';
import { readIdentity, renderDefinition, type Identity, type LiveSettings } from './definition.js';

/** A guest on this node. */
export interface LocalGuest extends Omit<LiveSettings, 'id'> {
  readonly qemu_pid: number;
  readonly state: Extract<DomainState, 'booted' | 'arrived' | 'paused' | 'watchdog-paused' | 'panicked'>;
  /** The domain XML with which the instance started. Undefined if its record is missing. */
  readonly xml: string | undefined;
  readonly pending_changes: readonly string[];
}

/** What the cluster knows about a resource. */
export interface ClusterVm {
  readonly resource: string;
  readonly protection: Pick<Protection, 'state' | 'primary' | 'reason' | 'next_step' | 'nodes'>;
  readonly is_enabled: boolean;
  /** The resource is disabled, and Pacemaker has not yet stopped all its instances. */
  readonly is_stopping: boolean;
  /** The local replica is in sync and connected to its primary. */
  readonly has_live_replica: boolean;
  /** The domain XML file, if this node can read it. */
  readonly xml: string | undefined;
  readonly changed_media: ChangedMedia;
}

/** The domain id is QEMU's PID. An active domain without a local guest gets an id above every PID. */
const PID_LIMIT = 2 ** 22;

function stateOf(
  { protection, is_enabled, is_stopping, has_live_replica }: ClusterVm,
  guest: LocalGuest | undefined,
): DomainState {
  // Pacemaker demotes before it stops, so the guest may complete its shutdown on the other node.
  if (is_stopping) return 'stopping';
  if (guest) return guest.state;
  if (protection.primary !== null) return 'elsewhere';
  // While Pacemaker does not answer, only the sync link shows that another node runs the guest.
  if (protection.state === 'unknown' && has_live_replica) return 'elsewhere';
  // In a switchover, no node reports itself as the primary for a moment.
  if (protection.state === 'down' && awaitsPromotion(protection.nodes.map(({ status }) => status)))
    return 'elsewhere';
  return is_enabled ? 'down' : 'off';
}

function labelOf({ state, primary }: ClusterVm['protection'], own: DomainState): string {
  if (own === 'stopping') return 'stopping';
  if (own === 'off') return 'stopped';
  const isPlain = state === 'protected' || state === 'unprotected';
  const label = `${state === 'protected' ? '' : 'NOT '}protected${isPlain ? '' : `: ${state}`}`;
  if (own !== 'elsewhere') return label;
  if (state === 'down') return 'NOT protected: waits for a promotion';
  return `${label}, runs on ${primary ?? 'another node'}`;
}

/** virt-manager lists a domain under its title, so the title begins with the name. */
function withProtection(identity: Identity, vm: ClusterVm, state: DomainState, guest?: LocalGuest): Identity {
  const label = labelOf(vm.protection, state);
  const { reason, next_step } = vm.protection;
  const pending = guest?.pending_changes.join(', ') ?? '';
  const lines = [
    `Kemari resource ${vm.resource}: ${label}`,
    ...(reason === null ? [] : [`Reason: ${reason}`]),
    ...(next_step === null ? [] : [`Next step: ${next_step}`]),
    ...(pending === '' ? [] : [`Changes that wait for a cold boot: ${pending}`]),
  ];
  return {
    ...identity,
    title: printable(`${identity.title || identity.name} (${label})`),
    description: [identity.description, lines.map(printable).join('\n')].filter(Boolean).join('\n\n'),
  };
}

function validIdentity(xml: string | undefined): (Identity & { readonly xml: string }) | undefined {
  try {
    const identity = xml === undefined ? undefined : readIdentity(xml);
    return identity && xml !== undefined ? { ...identity, xml } : undefined;
  } catch {
    return undefined;
  }
}

/**
 * @param takenNames the names of the preceding domains. A duplicate name gives way to the resource name.
 * @returns undefined if this node has no valid domain XML for the resource
 */
export function describeDomain(
  vm: ClusterVm,
  guest: LocalGuest | undefined,
  takenNames: readonly string[],
): Domain | undefined {
  const configured = validIdentity(vm.xml);
  const file = validIdentity(guest?.xml) ?? configured;
  if (!file) return undefined;
  const state = stateOf(vm, guest);
  const id = guest?.qemu_pid ?? (state === 'off' || state === 'down' ? -1 : PID_LIMIT + takenNames.length);
  const name = file.name === '' || takenNames.includes(file.name) ? vm.resource : file.name;
  const { title, description, uuid } = withProtection({ ...file, name }, vm, state, guest);
  const identity = { name, uuid, title, description };
  const inactive = renderDefinition((configured ?? file).xml, identity, vm.changed_media);
  return {
    ...identity,
    ...(guest ? renderDefinition(file.xml, identity, vm.changed_media, { ...guest, id }) : inactive),
    ...{ resource: vm.resource, id, state, qemu_pid: guest?.qemu_pid },
    ...{ primary: vm.protection.primary, is_enabled: vm.is_enabled, inactive_xml: inactive.xml },
  };
}
