// Tells the operator whether the guest runs when `kemari adopt` or `kemari release` fails.
import { logWarning } from '../../actions/action-log.js';
import { AgentError, messageOf } from '../../common/error.js';
import { pathsOf } from '../../common/paths.js';
import { readVm } from '../../config/read-config.js';
import { readOverview } from '../../monitoring/overview.js';
import { valuesOf } from '../../pacemaker/parameter-texts.js';
import { show } from '../progress.js';
import { SHUT_OFF } from './report.js';
import { readSaved } from './saved-definition.js';
import type { Session } from './session.js';
import { commandLine } from './step.js';
import { lastParameters } from './survey-copies.js';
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

const describeOff = ({ me }: Session) => `Neither Kemari nor libvirt on ${me} runs the guest`;

const describeNext = (args: readonly string[]) => `To continue, run: ${commandLine('kemari', ...args)}`;

/** @returns undefined if the file is missing or damaged. The checks themselves report that. */
function savedIdOf(resource: string): Promise<DomainId | undefined> {
  return readSaved(resource)
    .then((saved) => saved && idOfDomain(saved.xml))
    .catch(() => undefined);
}

/** Like {@link savedIdOf}, for Kemari's domain XML. */
async function configuredIdOf(session: Session, resource: string): Promise<DomainId | undefined> {
  const texts = await lastParameters(pathsOf(resource, session.env)).catch(() => ({}));
  return readVm(valuesOf(resource, texts).config, { qemu_commandline: true }).catch(() => undefined);
}

/** Runs adopt's checks before the confirmation. They may refuse to continue a run that has left the guest off. */
export async function whilePlanningAdoption<T>(
  session: Session,
  resource: string,
  work: () => Promise<T>,
): Promise<T> {
  try {
    return await work();
  } catch (error) {
    const id = error instanceof AgentError ? await savedIdOf(resource) : undefined;
    if (!id) throw error;
    const state = await describeOwner(session, resource, id).then(
      (owner) => (owner ? undefined : describeOff(session)),
      describeDoubt,
    );
    throw state === undefined ? error : extend(error, state);
  }
}

/** Runs release's checks before the confirmation. An earlier run may have ended at any step, and leaves no record of that. */
export async function whilePlanningRelease<T>(
  session: Session,
  resource: string,
  work: () => Promise<T>,
): Promise<T> {
  try {
    return await work();
  } catch (error) {
    if (!(error instanceof AgentError)) throw error;
    const id = (await savedIdOf(resource)) ?? (await configuredIdOf(session, resource));
    if (!id) throw error;
    const state = (await describeOwner(session, resource, id).catch(describeDoubt)) ?? describeOff(session);
    throw extend(error, session.isDryRun ? state : `${state}. ${describeNext(process.argv.slice(2))}`);
  }
}

/** A terminal that has hung up no longer shows the message. */
export function logAfterHangup(session: Session, resource: string, message: string): void {
  if (session.signals.hasHungUp) logWarning(pathsOf(resource, session.env), message);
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
    const failure = extend(error, `${state}. ${describeNext(next)}`);
    logAfterHangup(session, resource, failure.message);
    throw failure;
  }
}
