// Finds the settings with which Pacemaker would discard a replica whose promote has failed and whose score is withheld. Pure.
import type { Element } from '../common/xml.js';
import { hasFiniteThreshold } from './fail-count.js';
import { preferenceHazards, type Hazard } from './hazards.js';
import { parseScore, type ResourceSettings } from './resource-settings.js';

export interface PromoteHazard extends Hazard {
  /** `kemari tune --apply` removes only the cause `migration-threshold`. */
  readonly cause: 'on-fail' | 'preference' | 'migration-threshold';
}

/** @param cib the CIB or its configuration section */
export function promoteHazardsOf(cib: Element, vm: ResourceSettings): PromoteHazard[] {
  const hazards: PromoteHazard[] = [];
  if (vm.operations.find(({ name }) => name === 'promote')?.on_fail !== 'demote')
    hazards.push({
      cause: 'on-fail',
      reason: `the promote operation of ${vm.id} lacks on-fail=demote, so a failed promote would cost the replica`,
      next_step: 'give it on-fail=demote; kemari doctor shows the command',
    });
  for (const hazard of vm.path.slice(0, 1).flatMap((clone) => preferenceHazards(cib, vm, clone, 0)))
    hazards.push({ cause: 'preference', ...hazard });
  const threshold = parseScore(vm.meta('migration-threshold'));
  if (hasFiniteThreshold(vm))
    hazards.push({
      cause: 'migration-threshold',
      reason: `${vm.id} has migration-threshold=${threshold}, so a failed promote could cost the replica`,
      next_step: 'kemari tune --apply',
    });
  return hazards;
}
