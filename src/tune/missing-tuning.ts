// Finds the tuned settings that other VMs of the cluster have, and that one VM lacks. Pure.
//
// `kemari adopt` and `kemari import` add them to a new resource, and `kemari doctor` reports them for an existing one.
import type { DiskWait } from '../config/disk-wait.js';
import type { VmSettings } from '../doctor/settings.js';
import { needsFencing } from '../pacemaker/early-promotion.js';
import { hasFiniteThreshold } from '../pacemaker/fail-count.js';
import type { ResourceSettings } from '../pacemaker/resource-settings.js';
import { JOURNAL_RISK } from './cib-changes.js';

/** Each entry has the form NAME=VALUE. */
export interface MissingTuning {
  readonly parameters: readonly string[];
  readonly meta: readonly string[];
}

export const NO_TUNING: MissingTuning = { parameters: [], meta: [] };

export interface Candidate extends DiskWait, Pick<VmSettings, 'environment'> {
  readonly resource: Pick<ResourceSettings, 'meta' | 'resourceDefault'>;
  /** A constraint or another setting makes its promotion wait for the fencing in any case. */
  readonly is_hindered: boolean;
}

const JOURNAL = 'failover_journal_mib';

function parameterOf({ environment }: Pick<VmSettings, 'environment'>, name: string): string | undefined {
  return environment[`OCF_RESKEY_${name}`];
}

export function hasWitness(vm: Pick<VmSettings, 'environment'>): boolean {
  return /[^\s;,]/.test(parameterOf(vm, 'witness') ?? '');
}

/** A VM keeps its own value of `requires` or of `failover_journal_mib`, because the administrator or tune has chosen it. */
export function missingTuning(vm: Candidate, others: readonly VmSettings[]): MissingTuning {
  const tuned = others.filter(hasWitness);
  const [witness] = tuned.map((one) => parameterOf(one, 'witness'));
  if (witness === undefined) return NO_TUNING;
  const requires = vm.resource.meta('requires');
  const mayBeEarly =
    !vm.is_hindered && (!needsFencing(requires) || requires === vm.resource.resourceDefault('requires'));
  const mayGetJournal = mayBeEarly && vm.lacks_journal === true && parameterOf(vm, JOURNAL) === undefined;
  const journal = mayGetJournal
    ? tuned.map((one) => parameterOf(one, JOURNAL)).find((mib) => Number(mib) > 0)
    : undefined;
  const lacksRequires =
    mayBeEarly &&
    needsFencing(requires) &&
    (vm.disk_wait === undefined || journal !== undefined) &&
    tuned.some(({ resource }) => !needsFencing(resource.meta('requires')));
  // The check of the promote operation reports the threshold of a VM that has a witness.
  const lacksThreshold = (!hasWitness(vm) || lacksRequires) && hasFiniteThreshold(vm.resource);
  return {
    parameters: [
      ...(hasWitness(vm) ? [] : [`witness=${witness}`]),
      ...(journal === undefined ? [] : [`${JOURNAL}=${journal}`]),
    ],
    meta: [
      ...(lacksRequires ? ['requires=quorum'] : []),
      ...(lacksThreshold ? ['migration-threshold=INFINITY'] : []),
    ],
  };
}

/** The words for `pcs resource create` and `pcs resource update`. They follow all other parameters. */
export function tuningArguments({ parameters, meta }: MissingTuning): string[] {
  return [...parameters, ...(meta.length > 0 ? ['meta', ...meta] : [])];
}

/** The warning for the one setting that can lose data. */
export function tuningRisks({ parameters }: MissingTuning): string[] {
  const hasJournal = parameters.some((one) => one.startsWith(JOURNAL));
  return hasJournal ? [`With ${JOURNAL}, the guest resumes before the fencing ends. ${JOURNAL_RISK}`] : [];
}
