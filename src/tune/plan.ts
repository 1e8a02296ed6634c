// Decides what `kemari tune` changes, and predicts the gaps before and after. Pure.
import { canLoseQuorum } from '../doctor/examine-quorum-loss.js';
import type { VmSettings } from '../doctor/settings.js';
import { actionLimitInEffect, advisedActionLimit, LOWEST_THRESHOLD } from '../pacemaker/action-limit.js';
import { timersOf } from '../pacemaker/corosync-timers.js';
import { timeOf } from '../pacemaker/fencing-settings.js';
import { advisedTransitionDelay, EARLY_PROPERTIES } from '../pacemaker/early-promotion.js';
import { operationHazards } from '../pacemaker/hazards.js';
import { brokenRules, type SbdTimers } from '../pacemaker/sbd/rules.js';
import { topologyObstacle } from '../witness/topology.js';
import type { Advice, Change, Proposal } from './change.js';
import {
  actionLimitChange,
  freezeUnderSbdChange,
  JOURNAL_RISK,
  journalChange,
  propertyChange,
  requiresChange,
  requiresRemoval,
  thresholdChange,
  witnessChange,
  witnessRemoval,
  type Property,
} from './cib-changes.js';
import {
  disklessTimersOf,
  type FenceTime,
  type GapEvidence,
  type TuneEvidence,
  type VmEvidence,
} from './evidence.js';
import { isPromotedEarly, isRemovable } from './examine-tuning.js';
import { waitsForWatchdog } from './fence-time.js';
import { expectedGaps, type GapInputs, type Gaps } from './gap.js';
import { planTimers } from './timers.js';
import { chooseWitness } from './witness.js';

export interface VmForecast {
  readonly resource: string;
  readonly now: Gaps;
  /** After the changes. */
  readonly tuned: Gaps;
  /** Set if a witness would shorten the gaps further. */
  readonly with_witness?: Gaps;
}

export interface Plan extends Proposal {
  readonly fence_time: FenceTime;
  readonly vms: readonly VmForecast[];
}

function inputsOf({ cmap, fence_time, properties, settings, vms }: GapEvidence, vm: VmEvidence): GapInputs {
  return {
    timers: timersOf(cmap),
    fencing_ms: fence_time.ms,
    transition_delay_ms: timeOf(properties.get('transition-delay')),
    vms: vms.length,
    has_spare_nodes: settings.vms.some(({ id, resource }) => id === vm.id && resource.has_spare_nodes),
    is_armed: vm.has_witness && vm.unarmed_reason === undefined,
    waits: vm.disk_wait !== undefined || vm.waits.length > 0,
  };
}

export function currentGaps(evidence: GapEvidence, vm: VmEvidence): Gaps {
  return expectedGaps(inputsOf(evidence, vm));
}

interface VmPlan {
  readonly vm: VmEvidence;
  readonly settings: VmSettings;
  /** The new value of the parameter `witness`. */
  readonly hosts: readonly string[] | undefined;
  readonly gets_witness: boolean;
  /** With a witness, tune can remove every reason to wait for the fencing. */
  readonly can_be_early: boolean;
  readonly gets_journal: boolean;
  readonly advice: readonly Advice[];
}

/** A parameter change must not restart the primary. */
function reloadObstacle({ resource }: VmSettings): Advice | undefined {
  const [hazard] = operationHazards(resource);
  return hazard && { refused: 'witness', ...hazard };
}

/** A promotion that gets no grant can fail. That must not cost the replica. */
function promoteObstacle(
  { promote_hazards }: VmEvidence,
  refused: 'witness' | 'requires',
): Advice | undefined {
  const hazard = promote_hazards.find(({ cause }) => cause !== 'migration-threshold');
  return hazard && { refused, reason: hazard.reason, next_step: hazard.next_step };
}

function diskAdvice({ id, disk_wait }: VmEvidence, offers_journal: boolean): Advice {
  return {
    reason: `a failover of ${id} waits for the fencing: ${disk_wait ?? ''}`,
    next_step: offers_journal
      ? `to resume the guest meanwhile, run: kemari tune --apply --failover-journal. ${JOURNAL_RISK}`
      : 'a failover journal or replicated disks can avoid that wait; see docs/witness.md',
  };
}

function planVm(
  evidence: TuneEvidence,
  vm: VmEvidence,
  settings: VmSettings,
  wants_journal: boolean,
): VmPlan {
  const is_supported = !topologyObstacle(evidence.cmap, evidence.settings.nodes.length);
  const search = evidence.searches.get(vm.id) ?? { answering: [] };
  const keeps_witness = vm.has_witness && is_supported && !search.lacks_device;
  const found = keeps_witness ? undefined : chooseWitness(evidence, search);
  const choice =
    found && 'hosts' in found ? (reloadObstacle(settings) ?? promoteObstacle(vm, 'witness') ?? found) : found;
  const hosts = choice && 'hosts' in choice ? choice.hosts : undefined;
  const lasting = vm.waits.filter((wait) => !isRemovable(wait));
  const advice: Advice[] = choice && 'reason' in choice ? [choice] : [];
  if (keeps_witness && vm.unarmed_reason !== undefined)
    advice.push({
      reason: `${vm.id} is not armed: ${vm.unarmed_reason}`,
      next_step: `kemari status ${vm.id}`,
    });
  const unsafe = keeps_witness ? promoteObstacle(vm, 'requires') : undefined;
  const gets_witness = keeps_witness || hosts !== undefined;
  const is_unhindered = lasting.length === 0 && !unsafe;
  const offers_journal = vm.lacks_journal === true && gets_witness && is_unhindered;
  const restart = offers_journal && wants_journal ? reloadObstacle(settings) : undefined;
  const gets_journal = offers_journal && wants_journal && !restart;
  if (restart) advice.push({ reason: restart.reason, next_step: restart.next_step });
  else if (vm.disk_wait !== undefined && !gets_journal) advice.push(diskAdvice(vm, offers_journal));
  if (vm.disk_wait === undefined || vm.lacks_journal)
    for (const { cause, reason, next_step } of lasting)
      advice.push({ ...(cause === 'unfencing' && { refused: 'requires' }), reason, next_step });
  if (unsafe) advice.push(unsafe);
  const can_be_early = (vm.disk_wait === undefined || gets_journal) && is_unhindered;
  return { vm, settings, hosts, advice, gets_witness, can_be_early, gets_journal };
}

/** Tune never shortens the delay. */
function tunedDelay({ cmap, properties, vms }: GapEvidence): number {
  const advised_ms = advisedTransitionDelay(cmap.has('quorum.device.model'), vms.length);
  return Math.max(advised_ms, timeOf(properties.get('transition-delay')));
}

function planProperties(evidence: TuneEvidence, early: readonly VmPlan[]): Map<Property, string> {
  const { properties } = evidence;
  const values = new Map<Property, string>();
  const causes = new Set(early.flatMap(({ vm }) => vm.waits.map(({ cause }) => cause)));
  if (early.length > 0 && tunedDelay(evidence) > timeOf(properties.get('transition-delay')))
    values.set('transition-delay', `${tunedDelay(evidence)}ms`);
  // A run of tune that was killed can leave the lowest threshold.
  if (causes.has('load-threshold') || properties.get('load-threshold') === LOWEST_THRESHOLD)
    values.set('load-threshold', EARLY_PROPERTIES['load-threshold']);
  // The fence action takes one place in the batch.
  const batch = Number(properties.get('batch-limit'));
  if (batch > 0 && batch <= early.length) values.set('batch-limit', EARLY_PROPERTIES['batch-limit']);
  return values;
}

/** @param threshold the new `load-threshold`, if tune changes it */
function planActionLimit(evidence: TuneEvidence, threshold: string | undefined): Change[] {
  const { properties, settings, cores, is_limit_pending } = evidence;
  const { action_limit } = settings.throttle;
  if (actionLimitInEffect(action_limit, cores, is_limit_pending) >= settings.vms.length) return [];
  const limit = Math.max(advisedActionLimit(settings.vms.length), action_limit ?? 0);
  const previous = properties.get('node-action-limit');
  return [actionLimitChange(limit, previous, threshold ?? properties.get('load-threshold'))];
}

/** Shorter timers make a loss of quorum more likely, so this change precedes all others. */
function planQuorumLoss(evidence: TuneEvidence): Change[] {
  const { settings, cmap, properties } = evidence;
  const policy = properties.get('no-quorum-policy');
  if (policy === 'freeze' || !canLoseQuorum(settings, cmap.has('quorum.device.model'))) return [];
  const resets = settings.diskless || disklessTimersOf(evidence) !== undefined;
  return [resets ? freezeUnderSbdChange(policy) : propertyChange('no-quorum-policy', 'freeze', policy)];
}

function allowsArming(sbd: SbdTimers | undefined): boolean {
  return !sbd || !brokenRules(sbd).some(({ resets_survivor }) => resets_survivor);
}

/**
 * @param token_ms the value of `--token`
 * @param wants_journal `--failover-journal` was given
 */
export function planTuning(evidence: TuneEvidence, token_ms?: number, wants_journal = false): Plan {
  const plans = evidence.vms.flatMap((vm) =>
    evidence.settings.vms
      .filter(({ id }) => id === vm.id)
      .map((settings) => planVm(evidence, vm, settings, wants_journal)),
  );
  const early = plans.filter(({ gets_witness, can_be_early }) => gets_witness && can_be_early);
  const witnesses = plans.flatMap(({ settings, hosts }) => (hosts ? [[settings, hosts] as const] : []));
  const requires = early.filter(({ vm }) => vm.waits.some(({ cause }) => cause === 'requires'));
  const properties = planProperties(evidence, early);
  const timing = planTimers(evidence, token_ms);
  const settingsOf = (isWanted: (plan: VmPlan) => boolean) =>
    plans.filter(isWanted).map(({ settings }) => settings);
  const reverts = (plan: VmPlan) =>
    plan.vm.has_witness &&
    isPromotedEarly(plan.vm) &&
    (!plan.gets_witness || !!promoteObstacle(plan.vm, 'requires'));
  const reverted = settingsOf(reverts);
  const limited = settingsOf(
    (plan) =>
      (plan.gets_witness || (isPromotedEarly(plan.vm) && !reverts(plan))) &&
      plan.vm.promote_hazards.some(({ cause }) => cause === 'migration-threshold'),
  );
  const unsupported = settingsOf(
    ({ vm, gets_witness, settings }) => vm.has_witness && !gets_witness && !reloadObstacle(settings),
  );
  const journaled = settingsOf(({ gets_journal }) => gets_journal);
  const changes: Change[] = [
    ...planQuorumLoss(evidence),
    ...timing.changes,
    ...(limited.length > 0 ? [thresholdChange(limited)] : []),
    ...(reverted.length > 0 ? [requiresRemoval(reverted)] : []),
    ...(unsupported.length > 0 ? [witnessRemoval(unsupported)] : []),
    // The reloads run while Pacemaker's limits still apply.
    ...(journaled.length > 0 ? [journalChange(journaled)] : []),
    ...(witnesses.length > 0 ? [witnessChange(witnesses)] : []),
    ...[...properties].map(([name, value]) => propertyChange(name, value, evidence.properties.get(name))),
    ...planActionLimit(evidence, properties.get('load-threshold')),
    ...(requires.length > 0 ? [requiresChange(requires.map(({ settings }) => settings))] : []),
  ];
  const advice = [...timing.advice, ...plans.flatMap((plan) => plan.advice)];
  const sbd_now = disklessTimersOf(evidence);
  const added_wait_ms = waitsForWatchdog(evidence.settings)
    ? (timing.sbd?.wait_ms ?? 0) - (sbd_now?.wait_ms ?? 0)
    : 0;
  const forecast = ({ vm, hosts, gets_witness, can_be_early }: VmPlan): VmForecast => {
    const now = inputsOf(evidence, vm);
    const delay_ms = timeOf(properties.get('transition-delay')) || now.transition_delay_ms;
    const tuned = {
      ...now,
      timers: timing.timers,
      fencing_ms: now.fencing_ms + added_wait_ms,
      transition_delay_ms: delay_ms,
      waits: !can_be_early,
    };
    const will_arm = hosts !== undefined || (gets_witness && (now.is_armed || !allowsArming(sbd_now)));
    const is_armed = will_arm && allowsArming(timing.sbd);
    return {
      resource: vm.id,
      now: expectedGaps(now),
      tuned: expectedGaps({ ...tuned, is_armed }),
      ...(!is_armed && {
        with_witness: expectedGaps({
          ...tuned,
          is_armed: true,
          transition_delay_ms: tunedDelay(evidence),
        }),
      }),
    };
  };
  return {
    fence_time: evidence.fence_time,
    vms: plans.map(forecast),
    changes,
    // Several VMs often lack the same thing.
    advice: [...new Map(advice.map((one) => [`${one.refused ?? ''} ${one.reason}`, one])).values()],
  };
}
