import type { Timers } from '../pacemaker/corosync-timers.js';
import type { SbdTimers } from '../pacemaker/sbd/rules.js';

/** A program and its arguments. */
export type CommandLine = readonly [program: string, ...args: string[]];

export interface Change {
  /** Identifies the kind of change. */
  readonly id:
    | 'witness'
    | 'journal'
    | 'requires'
    | 'migration-threshold'
    | 'property'
    | 'ping-timers'
    | 'token'
    | 'quorum-device';
  readonly summary: string;
  readonly benefit: string;
  readonly risk: string;
  readonly other_resources: string;
  readonly commands: readonly CommandLine[];
  readonly undo: readonly CommandLine[];
  /** Ends a temporary setting of the commands if they fail or are interrupted. */
  readonly restore?: CommandLine;
  /** Set if the commands need pcsd on all nodes: the same change without it. */
  readonly without_pcsd?: string;
  /** The values of corosync-cmapctl that prove the change. */
  readonly expected?: Readonly<Record<string, number>>;
}

/** A gain that `kemari tune --apply` does not take. */
export interface Advice {
  /** Set if tune refuses this change because it is unsafe. */
  readonly refused?: Exclude<Change['id'], 'journal' | 'migration-threshold' | 'property' | 'ping-timers'>;
  readonly reason: string;
  readonly next_step: string;
}

export interface Proposal {
  readonly changes: readonly Change[];
  readonly advice: readonly Advice[];
}

export interface TimerPlan extends Proposal {
  /** After the changes. */
  readonly timers: Timers;
  /** The same with diskless SBD, and its other timers. */
  readonly sbd?: SbdTimers;
}
