import type { EngineStatus } from '../../engine/messages.js';
import type { CopiesDecision } from './decide-copies.js';
import type { StoreEvidence } from './device-stores.js';

/** The facts about a cold boot that generations do not cover. */
export interface BootEvidence {
  /** `kemari force-boot` has chosen this node, and the guest has not booted since. */
  readonly is_forced: boolean;
  /** This is the first start, and the nodes' disks have not been compared yet. */
  readonly is_uncompared: boolean;
  /** The peers whose data a first boot on this node would lose. */
  readonly rivals: readonly string[];
  /** The nodes with an unfinished resync or restore. Known only with boot_elsewhere. */
  readonly inconsistent: ReadonlySet<string>;
  /** Undefined while a node has the guest in memory. */
  readonly copies?: CopiesDecision | undefined;
  /** A VM in boot_after that is not up. */
  readonly awaited_vm?: string | undefined;
}

/** What a node knows about itself and its peers without reading the CIB. */
export interface NodeEvidence extends StoreEvidence {
  readonly engine: Pick<EngineStatus, 'role' | 'state'> &
    Partial<Pick<EngineStatus, 'swap_generation' | 'half_copies' | 'sync_progress'>>;
  /** Any node may boot the guest, because its disks are shared. */
  readonly boot_elsewhere?: boolean;
  /** This node's replicated disks were blank at start. */
  readonly blank_disks?: boolean;
  readonly boot?: BootEvidence;
}
