import { AgentError, quote } from '../common/error.js';
import { printable } from '../common/printable.js';
import { writeAll } from '../common/write-all.js';
import { cib } from '../pacemaker/tools.js';
import { commandText, describePlan } from '../tune/describe.js';
import { planTuning, type Plan } from '../tune/plan.js';
import { TOKEN_RANGE_MS } from '../tune/token.js';
import { applyChanges, type Outcome } from './tune-apply.js';
import { collectTuneEvidence } from './tune-evidence.js';

export interface TuneOptions {
  readonly apply: boolean;
  readonly json: boolean;
  readonly token: string | undefined;
  readonly failover_journal: boolean;
}

/**
 * `kemari tune`: predicts the gap after a node failure, and shortens it.
 * @returns 1 if a change failed or was skipped
 * @throws AgentError before any change, if the cluster does not answer or cannot be tuned as requested
 */
export async function tune({ apply, json, token, failover_journal }: TuneOptions): Promise<number> {
  const token_ms = token === undefined ? undefined : parseToken(token);
  if (process.geteuid?.() !== 0)
    writeAll(2, 'warning: only root may read the witness key: run kemari tune as root for a complete plan\n');
  const evidence = await collectTuneEvidence(await cib());
  if (evidence.vms.length === 0)
    throw new AgentError(
      'refused',
      'the cluster has no ocf:kemari:vm resource: create one, then run kemari tune again',
    );
  if (!evidence.settings.fencing)
    throw new AgentError(
      'refused',
      'fencing is disabled, so no guest can fail over: follow the advice of "kemari doctor" first',
    );
  const plan = planTuning(evidence, token_ms, failover_journal);
  const refusal = plan.advice.find(({ refused }) => refused === 'token');
  if (apply && token_ms !== undefined && refusal)
    throw new AgentError(
      'refused',
      `refused --token ${token_ms} and changed nothing: ${refusal.reason}; ${refusal.next_step}`,
    );

  const print = (lines: readonly string[]) => {
    if (!json) writeAll(1, lines.map((line) => `${printable(line)}\n`).join(''));
  };
  print(describePlan(plan));
  const outcome = apply
    ? await applyChanges(plan.changes, (line) => {
        print([line]);
      })
    : undefined;
  const again = `kemari tune --apply${token_ms === undefined ? '' : ` --token ${token_ms}`}${failover_journal ? ' --failover-journal' : ''}`;
  if (plan.changes.length > 0)
    print(['', ...(outcome ? describeOutcome(outcome) : [`To make these changes, run: ${again}`])]);
  if (json) writeAll(1, `${JSON.stringify({ ...toJson(plan), ...outcome })}\n`);
  return outcome && outcome.errors.length > 0 ? 1 : 0;
}

function parseToken(text: string): number {
  const { min, max } = TOKEN_RANGE_MS;
  if (/^\d+$/.test(text) && Number(text) >= min && Number(text) <= max) return Number(text);
  throw new AgentError(
    'refused',
    `invalid --token "${quote(text)}": give milliseconds as a whole number from ${min} to ${max}`,
  );
}

function describeOutcome({ applied, undo, errors }: Outcome): string[] {
  return [
    ...applied.map((summary) => `Done: ${summary}`),
    ...errors,
    ...(undo.length > 0 ? ['', 'To undo the changes, run:', ...undo.map((command) => `  ${command}`)] : []),
  ];
}

function toJson({ changes, ...rest }: Plan) {
  return {
    ...rest,
    changes: changes.map(({ id, summary, benefit, risk, other_resources, commands }) => ({
      ...{ id, summary, benefit, risk, other_resources },
      commands: commands.map(commandText),
    })),
  };
}
