// Node reports for the tests of the plans.
import type { LibvirtDomain } from '../../../src/cli/adopt/report.js';
import { describeStep, type Step } from '../../../src/cli/adopt/step.js';
import { initialState, type DurableState } from '../../../src/state/durable-state.js';
import { domainXml } from '../../lab/kemari/domain.js';
import { readDomain } from '../../fixtures/read-domain.js';

export const DISK = '/images/vm1.img';
export const XML = domainXml({ disk: { source: DISK } });
export const VM = readDomain(XML, 'vm1.xml');

export function domain(changes: Partial<LibvirtDomain> = {}): LibvirtDomain {
  return {
    name: 'vm1',
    state: 'running',
    is_persistent: true,
    autostarts: false,
    attachments: [],
    ...changes,
  };
}

export function state(generation: number, owner: string, sync: DurableState['sync']): DurableState {
  return { ...initialState(VM.uuid), generation, owner, sync };
}

export function linesOf(...stages: readonly (readonly Step[])[]): string[] {
  return stages.flat().map((step) => describeStep(step).replace(' -c qemu:///system', ''));
}
