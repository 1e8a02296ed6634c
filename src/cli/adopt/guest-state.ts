// Tells the operator whether the guest runs when `kemari adopt` or `kemari release` fails.
import { logWarning } from '../../actions/action-log.js';
import { AgentError, messageOf } from '../../common/error.js';
import { pathsOf } from '../../common/paths.js';
import { readOverview } from '../../monitoring/overview.js';
import { show } from '../progress.js';
import { SHUT_OFF } from './report.js';
import { readSaved } from './saved-definition.js';
import type { Session } from './session.js';
import { commandLine } from './step.js';
import { idOfDomain, readDomainState, type DomainId } from './virsh.js';

/** A failure after which the operator must run another command than the one that has failed. */
export class UnfinishedReturn extends AgentError {}

/** @returns undefined if neither Kemari nor this node's libvirt runs the guest. @throws AgentError */
async function describeOwner(session: Session, resource: string, id: DomainId): Promise<string | undefined> {
  const state = (await readDomainState(id))?.state ?? SHUT_OFF;
  if (state !== SHUT_OFF) {
    const stopping = session.awaitsShutdown ? ', but it was asked to shut down' : '';
    return `The guest is ${state} under libvirt on ${session.me}${stopping}`;
  }
  const { cluster, vms } = await readOverview(session.env, resource);
  if (typeof cluster === 'string') throw new AgentError('unavailable', cluster);
  const { primary, state: protection, reason } = vms[0]?.protection ?? {};
  const configured = cluster.vms.find((vm) => vm.id === resource);
  if (typeof primary === 'string')
    return `The guest is running under Kemari on ${primary}${configured?.disabled ? ', but Pacemaker is stopping it' : ''}`;
  if (protection === 'unknown' && configured) throw new AgentError('unavailable', reason ?? protection);
  return undefined;
}

function extend(error: unknown, text: string): AgentError {
  const code = error instanceof AgentError ? error.code : 'engine-failed';
  return new AgentError(code, `${messageOf(error)}. ${text}`, { cause: error });
}

const describeDoubt = (error: unknown) => `The guest may be off (${messageOf(error)})`;

/** Runs the checks before the confirmation. They may refuse to continue a run that has left the guest off. */
export async function whilePlanning<T>(
  session: Session,
  resource: string,
  work: () => Promise<T>,
): Promise<T> {
  try {
    return await work();
  } catch (error) {
    if (!(error instanceof AgentError)) throw error;
    // The checks themselves report a damaged file.
    const [saved] = await Promise.allSettled([readSaved(resource)]);
    if (saved.status === 'rejected' || !saved.value) throw error;
    const state = await describeOwner(session, resource, idOfDomain(saved.value.xml)).then(
      (owner) => (owner ? undefined : `Neither Kemari nor libvirt on ${session.me} runs the guest`),
      describeDoubt,
    );
    throw state === undefined ? error : extend(error, state);
  }
}

/** Runs the confirmed steps. A failure says whether the guest runs, and gives the command that continues. */
export async function whileChanging<T>(
  session: Session,
  resource: string,
  id: DomainId,
  work: () => Promise<T>,
): Promise<T> {
  session.signals.listen();
  try {
    return await work();
  } catch (error) {
    // Any other error is a bug.
    if (!(error instanceof AgentError) && error instanceof Error) show(`${error.stack ?? ''}\n`);
    const state = (await describeOwner(session, resource, id).catch(describeDoubt)) ?? 'The guest is off';
    const next =
      error instanceof UnfinishedReturn ? session.releaseArguments(resource) : process.argv.slice(2);
    const failure = extend(error, `${state}. To continue, run: ${commandLine('kemari', ...next)}`);
    // The terminal no longer shows the message.
    if (session.signals.hasHungUp) logWarning(pathsOf(resource, session.env), failure.message);
    throw failure;
  }
}
