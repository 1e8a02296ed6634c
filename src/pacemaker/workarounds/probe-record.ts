// Keeps a probe from turning the next parameter change into a restart.
//
// A refresh, a cleanup and a restart of Pacemaker probe the running instance. Pacemaker expects "not running", so it
// stores the result twice: as the last operation and as the last failure. Only the first record gets a restart digest.
// The scheduler compares both with the configuration, and restarts the instance if a record without that digest differs
// (pcmk__check_action_config in 2.1.5 and 3.0.0).
//
// 1. While the probe is pending, the supervisor creates the failure record with the digest. The controller merges the
//    result into it, so the scheduler never sees the record without the digest.
// 2. The controller rewrites the history from its memory when a node joins, which drops the digest again. The supervisor
//    therefore makes Pacemaker reload the instance once. The scheduler ignores all records that precede a reload.
//
// On a secondary, the request for the reload also changes the digest of the recurring monitor, as a real parameter change does.
// Otherwise, a promotion in the same transition cancels a monitor that the reload has already cancelled. The controller on the DC
// does not confirm the second cancellation (2.1.5). The promotion then waits for the monitor's timeout plus cluster-delay.
// A primary needs no such change, because the scheduler omits the reload when it demotes the instance.
//
// The supervisor does not delete the record, because that would leave a gap.
//
// Pacemaker versions: before 2.1.7. Later versions restart the instance too, but they undo these edits, so the
// supervisor makes none there.
import { descendants, escapeAttribute, type Element } from '../../common/xml.js';
import { limits } from '../../common/limits.js';
import { parseCib } from '../cib.js';
import { keepsHistoryEdits } from '../dc-version.js';
import { exitCode } from '../exit-codes.js';
import type { CibUpdate } from '../production-settings.js';
import { idOf } from '../resources.js';
import { tool } from '../tools.js';

const PENDING = '-1';
const RESTART_DIGEST = 'op-restart-digest';
/** Differs from every real digest. Pacemaker logs it as the reason for the reload. */
const STALE_DIGEST = 'kemari-reload-after-probe';

export type ProbeStep =
  /** The history has no probe that the scheduler compares with the configuration. */
  | { readonly kind: 'done' }
  | { readonly kind: 'wait' }
  /** Step 1. */
  | ({ readonly kind: 'prepare' } & CibUpdate)
  /** Restores the digest, requests the reload, or both. */
  | ({ readonly kind: 'repair' } & CibUpdate)
  /** The prepared record received no result, because the probe found what Pacemaker expected. */
  | { readonly kind: 'delete'; readonly xpath: string };

/** A node name may contain either kind of quotation mark, and XPath 1.0 has no escapes. */
function historyPath(resource: string, node: string): string {
  const literal = `concat('',${node
    .split("'")
    .map((part) => `'${part}'`)
    .join(`,"'",`)})`;
  return `//node_state[@uname=${literal}]//lrm_resource[@id='${resource}']`;
}

function recordXml(attributes: Iterable<readonly [string, string]>): string {
  return `<lrm_rsc_op ${[...attributes].map(([name, value]) => `${name}="${escapeAttribute(value)}"`).join(' ')}/>`;
}

const isPending = ({ attributes }: Element) => attributes.get('op-status') === PENDING;
const isRecurring = ({ attributes }: Element) => attributes.get('interval') !== '0';
const isProbe = (record: Element) => record.attributes.get('operation') === 'monitor' && !isRecurring(record);
/** The third field of the transition key. */
const expectedCode = ({ attributes }: Element) => attributes.get('transition-key')?.split(':')[2];

/** An XPath predicate that holds while the record is unchanged. */
const whileUnchanged = (record: Element): string =>
  `[lrm_rsc_op[@id='${idOf(record)}' and @transition-magic='${record.attributes.get('transition-magic') ?? ''}']]`;

const staleXml = (record: Element): string =>
  recordXml(Object.entries({ id: idOf(record), 'op-digest': STALE_DIGEST }));

/**
 * An update matches only while the last operation and the marked records are unchanged. Pure.
 * @param history the lrm_resource element of this node
 * @param isProbeRunning the probe is waiting for the supervisor, which will report a running instance
 */
export function nextProbeStep(history: Element, node: string, isProbeRunning: boolean): ProbeStep {
  const resource = idOf(history);
  const records = descendants(history, 'lrm_rsc_op');
  const [lastId, failureId] = [`${resource}_last_0`, `${resource}_last_failure_0`];
  const [last, failure] = [lastId, failureId].map((id) => records.find((one) => idOf(one) === id));
  if (!last) return { kind: 'done' };
  const of = (name: string) => last.attributes.get(name) ?? '';
  const path = historyPath(resource, node) + whileUnchanged(last);
  const update = (xml: string, monitors: readonly Element[] = []) => ({
    xpath: path + monitors.map(whileUnchanged).join(''),
    xml: `<lrm_resource id="${resource}">${xml}</lrm_resource>`,
  });
  const digest = ['op-force-restart', RESTART_DIGEST].map((name) => [name, of(name)] as const);
  const digestXml = recordXml([['id', failureId], ...digest]);
  const hasDigest = last.attributes.has(RESTART_DIGEST);

  if (isPending(last)) {
    const isUnexpected = expectedCode(last) === String(exitCode.not_running);
    if (!isProbeRunning || !isProbe(last) || !isUnexpected || !hasDigest) return { kind: 'wait' };
    const copy = recordXml(new Map([...last.attributes, ['id', failureId]]));
    return { kind: 'prepare', ...update(failure ? digestXml : copy) };
  }
  if (failure && isPending(failure))
    return { kind: 'delete', xpath: `${path}/lrm_rsc_op[@id='${failureId}' and @op-status='${PENDING}']` };
  const isRunning = [exitCode.ok, exitCode.promoted].map(String).includes(of('rc-code'));
  if (!failure || !isProbe(failure) || !isProbe(last) || !isRunning || !hasDigest) return { kind: 'done' };
  // A reload replaces the last operation with a start. Only a recurring monitor then records the role.
  const monitors = records.filter((one) => isRecurring(one) && !isPending(one));
  const restored = failure.attributes.has(RESTART_DIGEST) ? '' : digestXml;
  if (monitors.length === 0 || of('op-digest') === STALE_DIGEST)
    return restored === '' ? { kind: 'wait' } : { kind: 'repair', ...update(restored) };
  // The controller would count each change of a failed record as another failure.
  const passed = monitors.filter((one) =>
    [one.attributes.get('rc-code'), expectedCode(one)].every((code) => code === String(exitCode.ok)),
  );
  return { kind: 'repair', ...update(restored + [last, ...passed].map(staleXml).join(''), passed) };
}

/**
 * Reads the history and takes the next step.
 * @throws AgentError if the cluster does not answer, or if the history has changed meanwhile
 */
export async function mendProbeRecord(
  resource: string,
  node: string,
  isProbeRunning: boolean,
): Promise<ProbeStep['kind'] | 'unsupported'> {
  // The query also matches the cluster properties, so that a missing history differs from a failed query.
  const xpath = `${historyPath(resource, node)}|/cib/configuration/crm_config`;
  const answer = parseCib(await tool('cibadmin', ['--query', '--xpath', xpath], limits.cib_bytes));
  if (!keepsHistoryEdits(answer)) return 'unsupported';
  const history = descendants(answer, 'lrm_resource').find((one) => idOf(one) === resource);
  const step = history ? nextProbeStep(history, node, isProbeRunning) : ({ kind: 'done' } as const);
  if ('xml' in step) await tool('cibadmin', ['--modify', '--xpath', step.xpath, '--xml-text', step.xml]);
  else if ('xpath' in step) await tool('cibadmin', ['--delete', '--xpath', step.xpath]);
  return step.kind;
}
