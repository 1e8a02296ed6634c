// Fault types and injection helpers.
import type { Traffic } from '../lab/traffic/traffic.js';
import { waitFor } from '../lab/wait-for.js';
import type { ProtectedGuest } from '../scenarios/protected-guest.js';

/** The node roles at the start of a fault, and the client traffic. */
export interface FaultContext {
  readonly guest: ProtectedGuest;
  readonly primary: string;
  readonly secondary: string;
  readonly traffic: Traffic;
}

/** A temporary failure, after which the guest must become protected again. */
export interface Fault<Context extends FaultContext = FaultContext> {
  readonly name: string;
  begin(context: Context): Promise<unknown>;
  /** Undoes the fault, if that is necessary. */
  end?(context: Context): Promise<unknown>;
  /** The expected placement of the guest after recovery. Defaults to `either`. */
  readonly then?: 'stays' | 'moves' | 'either';
  /** The fault may destroy both copies or shut the guest down, so a reboot and broken connections are allowed. */
  readonly mayReboot?: true;
  /** The fault relies on Corosync's two_node, with which both sides of a partition keep quorum. */
  readonly needsTwoNode?: true;
  /** Kemari must repair or report the fault, so a chaos run evaluates `kemari status --check` while it is present. */
  readonly lasts?: true;
}

export type Side = 'primary' | 'secondary';
export const SIDES: readonly Side[] = ['primary', 'secondary'];
export const otherSide = (side: Side): Side => (side === 'primary' ? 'secondary' : 'primary');

/** The patterns are anchored so that they do not match the shell that runs pgrep. */
export const PROCESSES = {
  engine: 'pidof kemari-engine',
  QEMU: 'pgrep -f "^/usr/bin/qemu-system"',
  follower: 'pgrep --newest -f "^/usr/bin/qemu-system"',
  supervisor: 'pgrep -f "^/[^ ]*kemari supervise"',
  swtpm: 'pidof swtpm',
  nft: 'pidof nft',
  'storage daemon': 'pidof qemu-storage-daemon',
} as const;
export type Process = keyof typeof PROCESSES;

/** Logs and runs a command on the node that had role `side` at the start. Throws on failure. */
export async function command(
  context: FaultContext,
  side: Side,
  ...words: readonly string[]
): Promise<string> {
  const { lab } = context.guest;
  await lab.note(context[side], words.join(' '));
  return lab.node(context[side]).run(words);
}

/** Like `command`, for a shell command line. */
export function onHost(context: FaultContext, side: Side, line: string): Promise<string> {
  return command(context, side, 'bash', '-c', line);
}

/** Throws if there is no such process. */
export function signal(
  context: FaultContext,
  side: Side,
  what: Process,
  name: 'KILL' | 'STOP' | 'CONT',
): Promise<unknown> {
  return onHost(context, side, `kill -${name} $(${PROCESSES[what]})`);
}

/** Exceeds a failover on a loaded machine, plus the longest retransmission interval of the client. */
const REACHABLE_TIMEOUT_MS = 40_000;

/** Waits until the guest answers a request that the client sends from now on. Throws if the connection breaks. */
export async function answersAgain({ traffic: { answers } }: FaultContext): Promise<void> {
  const since_ms = Date.now();
  const hasEnded = () =>
    (answers.list.at(-1)?.sent_ms ?? 0) > since_ms || answers.verdict.broken !== undefined;
  await waitFor('the guest to be reachable', hasEnded, { timeout_ms: REACHABLE_TIMEOUT_MS, interval_ms: 10 });
  const { broken } = answers.verdict;
  if (broken !== undefined) throw new Error(`the connection to the guest broke: ${broken}`);
}

/** Ignores errors from a cleanup step, because its host may have been fenced. */
export async function ignoreErrors(what: Promise<unknown>): Promise<void> {
  await what.catch(() => undefined);
}

/**
 * A node that rejoins before it is fenced has seen the DC leave. Pacemaker 2.1 then erases the DC's promotion score from
 * the CIB, which can cause a switchover.
 */
export const AFTER_REJOIN = 'either';
