// Every node attribute of a VM. The names and values are a stable interface: see docs/reference/compatibility.md.
// The alert agent and the backup job name their own attributes, because those also depend on a recipient or a directory.

export interface NodeAttribute {
  /**
   * RESOURCE stands for the resource name. A new name has the form `kemari.WORD.RESOURCE`, because `kemari-WORD-vm1` is
   * also the status of a VM `WORD-vm1`.
   */
  readonly name: string;
  /** `dampened` reaches the CIB after a delay, which keeps the write out of a failover. `private` never does. */
  readonly write: 'immediate' | 'dampened' | 'private';
  /** `instance`: deleted by the stop. `node`: stays until the node leaves. `request`: stays until it is obsolete. */
  readonly lifetime: 'instance' | 'node' | 'request';
  /** Whether the supervisor sets the value again after a restart of Pacemaker has dropped it. */
  readonly is_restored: boolean;
}

export const NODE_ATTRIBUTES = {
  /** The promotion score, under the name that Pacemaker's scheduler reads. */
  score: { name: 'master-RESOURCE', write: 'immediate', lifetime: 'instance', is_restored: true },
  /** The generation from which the node would resume. The rule of the fencing constraint tests it. */
  generation: {
    name: 'kemari-generation-RESOURCE',
    write: 'dampened',
    lifetime: 'instance',
    is_restored: true,
  },
  /** The status that `crm_mon -A` displays. */
  status: { name: 'kemari-RESOURCE', write: 'dampened', lifetime: 'instance', is_restored: true },
  /** Since when the guest is protected or unprotected, and why. */
  protection: {
    name: 'kemari-protection-RESOURCE',
    write: 'dampened',
    lifetime: 'instance',
    is_restored: true,
  },
  /** The reason code of the problem in `protection`. See `reason-code.ts`. */
  cause: { name: 'kemari-cause-RESOURCE', write: 'private', lifetime: 'instance', is_restored: true },
  /** The hazards of this host and of its secondary. See `state/hazard-attribute.ts`. */
  hazards: { name: 'kemari-hazards-RESOURCE', write: 'private', lifetime: 'instance', is_restored: true },
  /** The CD-ROM drives, and the images that the node lacks. See `state/media-attribute.ts`. */
  media: { name: 'kemari.media.RESOURCE', write: 'private', lifetime: 'instance', is_restored: true },
  /** The events of the VM that the node knows. See `history/record.ts`. */
  history: { name: 'kemari.history.RESOURCE', write: 'private', lifetime: 'node', is_restored: true },
  /** When and how the guest last ended without a stop. The history gives it as the cause of the cold boot. */
  guest_end: { name: 'kemari.ended.RESOURCE', write: 'private', lifetime: 'node', is_restored: false },
  /** Why the host may be about to fail. The history gives it as the cause of a move. */
  host_warning: {
    name: 'kemari.warning.RESOURCE',
    write: 'private',
    lifetime: 'instance',
    is_restored: false,
  },
  /** The time and the cause of the last engine or QEMU failure. A probe acknowledges it. */
  last_failure: { name: 'kemari-failure-RESOURCE', write: 'dampened', lifetime: 'node', is_restored: false },
  /** The last exit reason that was too long for Pacemaker. See `pacemaker/exit-reason.ts`. */
  exit_reason: { name: 'kemari-reason-RESOURCE', write: 'private', lifetime: 'node', is_restored: false },
  /** A summary of state.json, and what the node holds. See `state/attribute.ts`. */
  node_state: { name: 'kemari-RESOURCE-disk', write: 'private', lifetime: 'node', is_restored: true },
  /** The generation of a guest that has died with its engine, once nothing of it remains. */
  dead_guest: { name: 'kemari-dead-RESOURCE', write: 'private', lifetime: 'instance', is_restored: false },
  /** Exists while a disk replica of the node is inconsistent. */
  inconsistency: {
    name: 'kemari-inconsistent-RESOURCE',
    write: 'private',
    lifetime: 'node',
    is_restored: true,
  },
  /** Exists while the node has a failover journal. See `state/journal-attributes.ts`, also for the next one. */
  journal: { name: 'kemari-journal-RESOURCE', write: 'private', lifetime: 'node', is_restored: true },
  /** It must not outlast the node's membership. */
  old_primary: {
    name: 'kemari-old-primary-RESOURCE',
    write: 'private',
    lifetime: 'node',
    is_restored: false,
  },
  /** A replaced disk that waits for the operator's choice. */
  replaced: { name: 'kemari-replaced-RESOURCE', write: 'private', lifetime: 'node', is_restored: true },
  /** The sync points and boots of the node's disks, while no node has the guest. See `state/sync-points.ts`. */
  sync_points: { name: 'kemari.points.RESOURCE', write: 'private', lifetime: 'node', is_restored: true },
  /** The state of each guest interface. */
  network: { name: 'kemari-network-RESOURCE', write: 'private', lifetime: 'instance', is_restored: true },
  /** The seconds by which a secondary's clock is ahead of the primary's. Absent while the clocks agree. */
  clock: { name: 'kemari-clock-RESOURCE', write: 'private', lifetime: 'instance', is_restored: true },
  /** The witness status and the ticket. See `state/witness-attribute.ts`. */
  witness: { name: 'kemari-witness-RESOURCE', write: 'private', lifetime: 'instance', is_restored: true },
  /** The generation of a replica whose sync link has fallen silent. Only a node with a witness sets it. */
  silent_link: { name: 'kemari-silent-RESOURCE', write: 'private', lifetime: 'instance', is_restored: false },
  /** The node's disks at the first start. */
  candidate: { name: 'kemari-candidate-RESOURCE', write: 'private', lifetime: 'node', is_restored: true },
  /** The disks that the VM uses or wants. See `ownership/claim.ts`. */
  disk_claim: { name: 'kemari-owns-RESOURCE', write: 'private', lifetime: 'node', is_restored: true },
  /** The contents of forced-boot.json. */
  forced_boot: { name: 'kemari-forced-RESOURCE', write: 'private', lifetime: 'node', is_restored: true },
  /** The reason and the next step while the node does not boot the guest or gets no replica. */
  advice: { name: 'kemari-advice-RESOURCE', write: 'private', lifetime: 'instance', is_restored: true },
  /** The settings that the instance uses. Each pass of the settings reconciler repeats a missing value. */
  settings: { name: 'kemari-settings-RESOURCE', write: 'private', lifetime: 'node', is_restored: false },
  /** What the next cold boot on the node would change. See `state/pending-changes.ts`. */
  pending: { name: 'kemari.pending.RESOURCE', write: 'private', lifetime: 'instance', is_restored: true },
  /** The busy ports, and the port and link in use. See `actions/sync-reports.ts`. */
  endpoint: { name: 'kemari-endpoint-RESOURCE', write: 'private', lifetime: 'node', is_restored: false },
  /** The primary's outdate request. */
  outdate_request: { name: 'kemari-ask-RESOURCE', write: 'private', lifetime: 'request', is_restored: false },
  /** The secondary's acknowledgement, set after it has updated state.json. */
  outdated: { name: 'kemari-outdated-RESOURCE', write: 'private', lifetime: 'node', is_restored: false },
  /** `kemari invalidate` sets it to `requested`, and the node's next probe sets the result. */
  disk_check: { name: 'kemari-check-RESOURCE', write: 'private', lifetime: 'request', is_restored: false },
  /** A hung primary's question, and the secondary's answer. See `fencing/hung-primary.ts`. */
  hang_report: { name: 'kemari.hang.RESOURCE', write: 'private', lifetime: 'request', is_restored: false },
  takeover_offer: {
    name: 'kemari.takeover.RESOURCE',
    write: 'private',
    lifetime: 'request',
    is_restored: false,
  },
  /** Exists while a backup freezes the guest's file systems. */
  thaw: { name: 'kemari-thaw-RESOURCE', write: 'private', lifetime: 'request', is_restored: false },
  /** All VMs of a node share it, so no supervisor's model decides it alone. See `pacemaker/device-preference.ts`. */
  tie_break: { name: 'kemari.tie-break', write: 'private', lifetime: 'request', is_restored: true },
} as const satisfies Record<string, NodeAttribute>;

export type AttributeKey = keyof typeof NODE_ATTRIBUTES;

export function attributeName(key: AttributeKey, resource: string): string {
  return NODE_ATTRIBUTES[key].name.replace('RESOURCE', () => resource);
}
