// The names that faults had in release 0.2.0. `--fault` accepts them, so that recorded commands keep working.

/** Maps a current name to the former one. */
export const FORMER_NAMES: ReadonlyMap<string, string> = new Map([
  ['engine of the primary hangs temporarily', 'engine of the primary hangs for a while'],
  ['QEMU of the primary hangs temporarily', 'QEMU of the primary hangs for a while'],
  ['supervisor of the primary hangs temporarily', 'supervisor of the primary hangs for a while'],
  ['supervisor of the primary hangs permanently', 'supervisor of the primary hangs for good'],
  ['engine of the secondary hangs temporarily', 'engine of the secondary hangs for a while'],
  ['QEMU of the secondary hangs temporarily', 'QEMU of the secondary hangs for a while'],
  ['supervisor of the secondary hangs temporarily', 'supervisor of the secondary hangs for a while'],
  ['supervisor of the secondary hangs permanently', 'supervisor of the secondary hangs for good'],
  ['engine of the secondary hangs permanently', 'engine of the secondary hangs for good'],
  [
    'QEMU of the secondary hangs permanently, then the primary host fails',
    'QEMU of the secondary hangs for good, and later the host of the guest dies',
  ],
  ['engine of the primary hangs permanently', 'engine of the primary hangs for good'],
  ['QEMU of the primary hangs permanently', 'QEMU of the primary hangs for good'],
  [
    "the primary host fails with its clock two hours ahead of the secondary's",
    "the host of the guest dies, whose clock is two hours ahead of the other's",
  ],
  ['partition without working fencing', 'the hosts lose each other while fencing does not work'],
  [
    "the replication link fails while the primary's supervisor hangs",
    'the sync cable is pulled while the supervisor of the primary hangs',
  ],
  [
    'the link recovers after the replica is outdated and before the primary runs unprotected',
    'the replica says that it is outdated, and the link is back before the guest goes on',
  ],
  [
    'the primary host fails between its outdate request and the acknowledgement',
    'the host of the guest dies between its claim and the answer of the replica',
  ],
  [
    'the primary host fails with a stale fencing constraint',
    'the host of the guest dies while its claim is left over from an earlier fault',
  ],
  ['the primary host fails while the guest runs unprotected', 'the host of a guest that went on alone dies'],
  [
    "partition while the secondary's CIB lacks the fencing constraint",
    'the hosts lose each other while the guest claims the next generation, and the other one forgets who has it',
  ],
  [
    "partition while the secondary's CIB lacks the fencing constraint, then manual fencing of the primary",
    'the same, and a person has the host of the guest fenced by the one that has not heard of the claim',
  ],
  [
    'partition with priority-fencing-delay',
    'the hosts lose each other, and the one with the guest is the last to be fenced',
  ],
  [
    'partition with slow fence devices',
    'the hosts lose each other, and both fencing devices take their time',
  ],
  [
    'partition that lasts until the fenced host has rebooted',
    'the hosts lose each other, and the one that was fenced is back before the cables are',
  ],
  [
    'the primary host fails, fencing fails, and the operator confirms it',
    'the host of the guest dies, fencing fails, and a person confirms that it is off',
  ],
  [
    'the secondary host fails, fencing fails, and the operator confirms it',
    'the host of the replica dies, fencing fails, and a person confirms that it is off',
  ],
  [
    'the secondary host fails, fencing fails, and freeze_timeout pauses the guest until the operator confirms',
    'the host of the replica dies, fencing fails, and the guest stands still until a person confirms that it is off',
  ],
  [
    'the primary host fails, fencing fails, and the operator removes the node before confirming',
    'the host of the guest dies, fencing fails, and it is taken out of the cluster and then confirmed to be off',
  ],
  [
    'the secondary host fails, fencing fails, and the operator removes the node before confirming',
    'the host of the replica dies, fencing fails, and it is taken out of the cluster and then confirmed to be off',
  ],
  [
    'the primary host reboots during a partition without working fencing',
    'the host of a frozen guest reboots, and nobody can be fenced',
  ],
  [
    'the secondary host reboots during a partition without working fencing',
    'the host of the replica reboots while the guest is frozen, and nobody can be fenced',
  ],
  [
    'the switchover target fails before it resumes the guest',
    'the other host dies before a guest that is moved there runs on',
  ],
  [
    'the switchover target fails right after it resumes the guest',
    'the other host dies as soon as a guest that is moved there runs on',
  ],
  ['the replication link fails during a switchover', 'the sync cable is pulled while the guest is moved'],
  [
    'the replication link fails before the switchover target resumes the guest',
    'the sync cable is pulled before a guest that is moved runs on',
  ],
  ['the replication link fails during a promotion', 'the sync cable is pulled while the replica is promoted'],
  [
    'the primary host enters standby during the initial sync',
    'the host of the guest in standby while its replica is being made',
  ],
  [
    'the replication link fails twice during the initial sync',
    'the link is lost while the replica is being made, and another one is begun',
  ],
  ['the secondary host fails in maintenance mode', "the replica's host is lost while it is in maintenance"],
  [
    'Pacemaker stops on the primary host in maintenance mode',
    "Pacemaker ends on the guest's host while that is in maintenance",
  ],
  [
    'Pacemaker stops on the secondary host in maintenance mode, then the replication link fails',
    "Pacemaker ends on the replica's host while that is in maintenance, and the sync cable is pulled",
  ],
  ['both hosts lose power and restart together', 'both hosts lose their power, and come back together'],
  [
    'both hosts lose power, and the secondary restarts first',
    'both hosts lose their power, and that of the replica comes back first',
  ],
  [
    'both hosts lose power while the guest runs unprotected, and the outdated host restarts first',
    'both hosts lose their power after the guest went on alone, and the one that was left behind comes back first',
  ],
  [
    'both hosts lose power while the guest runs unprotected, and only the primary restarts',
    'both hosts lose their power after the guest went on alone, and only its own comes back',
  ],
  [
    "the secondary's engine crashes while fencing is disabled",
    'fencing is turned off, and the replica has to be started anew',
  ],
  [
    "the primary's state directory is read-only when the replication link fails",
    "the primary's state folder is read-only when the sync cable is pulled",
  ],
  [
    "the secondary's state directory is read-only when the replication link fails",
    "the secondary's state folder is read-only when the sync cable is pulled",
  ],
  [
    "the primary's state directory is full when the replication link fails",
    "the primary's state folder is full when the sync cable is pulled",
  ],
  [
    "the secondary's state directory is full when the replication link fails",
    "the secondary's state folder is full when the sync cable is pulled",
  ],
  [
    "the primary's state directory is unresponsive when the replication link fails",
    "the primary's state folder is on a disk that hangs when the sync cable is pulled",
  ],
  [
    'the former primary rejoins while a read-only state directory delays the promotion',
    "the host of the guest is back before the replica's host can write to its state folder",
  ],
  [
    "the primary's state directory is unresponsive when its QEMU crashes",
    "the primary's state folder is on a disk that hangs when QEMU dies there",
  ],
  [
    "the primary's state directory is unresponsive when its supervisor crashes",
    "the primary's state folder is on a disk that hangs when the supervisor dies there",
  ],
]);

/** Whether the current or the former name of a step contains `text`. */
export const matchesName = (name: string, text: string): boolean =>
  name.includes(text) || (FORMER_NAMES.get(name)?.includes(text) ?? false);
