// Administrative actions and the helpers that they share.
import type { DiskMode } from '../../scenarios/protected-guest.js';
import type { Fault, FaultContext } from '../fault.js';

export interface AdminContext extends FaultContext {
  /** The node on which the administrator is logged in. */
  readonly shell: string;
  readonly disk_mode: DiskMode;
  /** Lets the guest end the step on either node. */
  allowMove(): void;
  /** Lets the small guest flush a block far from its other writes. The databases spread their own writes. */
  writeDistantBlock(): Promise<unknown>;
  /** Records why `kemari status --check` has failed during the step, or null if it has passed. */
  recordCheck(refusal: string | null): void;
  /** Defers work until the cluster has restarted after the step. */
  afterRestart(work: () => Promise<unknown>): void;
}

/** One task of an administrator. Only parameter values, addresses and the choice of nodes outlast its `end`. */
export interface Action extends Fault<AdminContext> {
  readonly then: 'stays' | 'moves' | 'either';
  /** The action needs only one node, so it can run while the cluster recovers from a fault. */
  readonly overlaps?: true;
}

/** The clone that the VM is ordered after and colocated with. */
export const STORAGE = 'storage';

export const COLOCATION = 'vm-with-storage';

export const WAIT = { timeout_ms: 180_000, interval_ms: 200 };

export const cloneOf = ({ guest }: FaultContext) => `${guest.resource}-clone`;

/** The pcs arguments that colocate a clone with the storage. */
export const colocate = (clone: string) =>
  `constraint colocation add ${clone} with ${STORAGE}-clone id=${COLOCATION}`;

/** Logs and runs a command in the administrator's shell. Throws on failure. */
export async function run(
  { guest: { lab }, shell }: AdminContext,
  ...words: readonly string[]
): Promise<string> {
  await lab.note(shell, words.join(' '));
  return lab.node(shell).run(words, WAIT);
}

/** Runs pcs with the words of `line`, followed by `words`, which may contain spaces. */
export async function pcs(context: AdminContext, line: string, ...words: readonly string[]): Promise<string> {
  if (line.startsWith('resource update') && (await demotesOnUpdate(context))) context.allowMove();
  return run(context, 'pcs', ...line.split(' '), ...words);
}

/** Pacemaker 2.1.7 and later demote an instance at the first parameter change after a probe; see docs/reference/resource.md. */
export async function demotesOnUpdate({ guest: { lab, resource }, shell }: AdminContext): Promise<boolean> {
  if (lab.settings.debian === undefined) return false;
  const probe = `//lrm_rsc_op[@id='${resource}_last_failure_0' and @operation='monitor' and @interval='0']`;
  return (await lab.exec(shell, ['cibadmin', '--query', '--xpath', probe])).exit_code === 0;
}

/** Waits until Pacemaker has acted on the last command. Other nodes may be away. */
export const settle = ({ guest, shell }: AdminContext) => guest.lab.idle(shell);

/** Returns the value of a parameter in the CIB, or '' if it is not set. */
export async function parameterValue({ guest, shell }: AdminContext, name: string): Promise<string> {
  const query = ['crm_resource', '--resource', guest.resource, '--get-parameter', name];
  return (await guest.lab.exec(shell, query)).stdout.trim();
}

/** Clears failed starts, as an administrator does after correcting their cause. Pacemaker does not retry them. */
export async function retryFailedStarts(context: AdminContext): Promise<void> {
  await settle(context);
  const { failures } = await context.guest.lab.status(context.shell);
  if (failures.some(({ operation }) => operation === `${context.guest.resource}_start_0`))
    await pcs(context, `resource cleanup ${context.guest.resource}`);
}
