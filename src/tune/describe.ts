// The text output of `kemari tune`, and the finding of `kemari doctor`. Pure.
import { shellWord } from '../common/shell-word.js';
import { seconds, type Finding } from '../doctor/finding.js';
import type { Advice, Change, CommandLine } from './change.js';
import type { FenceTime, GapEvidence } from './evidence.js';
import type { Gap, Gaps } from './gap.js';
import { currentGaps, type Plan, type VmForecast } from './plan.js';

export function commandText(command: CommandLine): string {
  return command.map(shellWord).join(' ');
}

function describeGap({ total_ms, parts }: Gap): string {
  return `${seconds(total_ms).padStart(6)}  (${parts.map(({ name, ms }) => `${name} ${seconds(ms)}`).join(', ')})`;
}

export function describeVm({ resource, now, tuned, with_witness }: VmForecast): string[] {
  const rows = (node: keyof Gaps) => [
    `  Loss of the ${node}`,
    `    now             ${describeGap(now[node])}`,
    ...(tuned[node].total_ms === now[node].total_ms
      ? []
      : [`    tuned           ${describeGap(tuned[node])}`]),
    ...(with_witness && with_witness[node].total_ms < tuned[node].total_ms
      ? [`    with a witness  ${describeGap(with_witness[node])}`]
      : []),
  ];
  return [`Expected gap of ${resource}`, ...rows('primary'), ...rows('secondary')];
}

function describeFenceTime({ ms, samples }: FenceTime): string {
  if (samples === 0)
    return `The fence time of ${seconds(ms)} is an assumption: this node has no record of a fencing.`;
  return `The fence time of ${seconds(ms)} is that of the last ${samples === 1 ? 'fencing' : `${samples} fencings (median)`}.`;
}

function describeChange({ summary, benefit, risk, other_resources }: Change, index: number): string[] {
  return [
    `${index + 1}. ${summary}`,
    `   ${benefit}`,
    `   Risk: ${risk}`,
    `   Other resources: ${other_resources}`,
  ];
}

const REFUSED: Readonly<Record<NonNullable<Advice['refused']>, string>> = {
  witness: 'Refused to set the witness',
  requires: 'Refused to set requires=quorum',
  token: "Refused to change Corosync's timers",
  'quorum-device': "Refused to change the quorum device's timeout",
};

export function describeAdvice({ refused, reason, next_step }: Advice): string[] {
  return [`${refused ? REFUSED[refused] : 'Note'}: ${reason}`, `   do: ${next_step}`];
}

export function describePlan({ vms, fence_time, changes, advice }: Plan): string[] {
  return [
    ...vms.flatMap(describeVm),
    describeFenceTime(fence_time),
    '',
    ...(changes.length > 0 ? changes.flatMap(describeChange) : ['There is nothing to change.']),
    ...(advice.length > 0 ? ['', ...advice.flatMap(describeAdvice)] : []),
  ];
}

/** One finding for all VMs. A long gap is no fault, so the verdict is always good. */
export function examineGap(evidence: GapEvidence): readonly Finding[] {
  const gaps = evidence.vms.map((vm) => currentGaps(evidence, vm));
  if (gaps.length === 0) return [];
  const range = (node: keyof Gaps) => {
    const totals = gaps.map((one) => one[node].total_ms);
    return [...new Set([Math.min(...totals), Math.max(...totals)].map(seconds))].join(' to ');
  };
  const says = `clients wait about ${range('primary')} if a primary fails, and ${range('secondary')} if a secondary fails; see: kemari tune`;
  return [{ about: 'gap', verdict: 'good', says }];
}
