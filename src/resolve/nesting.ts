import { find, findAll } from '../common/xml.js';
import { NESTING } from '../domain/machine/cpu.js';
import type { Resolver } from './resolution.js';

const HOST_MODES = ['host-passthrough', 'host-model', 'maximum'];
const FEATURE = 'nested-virtualization';

/** Under libvirt, these modes give the guest vmx or svm. The reader reports a <feature> that names one of them. */
export const reportImpliedNesting: Resolver = (domain, result) => {
  const cpu = find(domain, 'cpu');
  const mode = cpu?.attributes.get('mode') ?? '';
  if (!cpu || !HOST_MODES.includes(mode)) return;
  if (findAll(cpu, 'feature').some(({ attributes }) => NESTING.includes(attributes.get('name') ?? '')))
    return;
  const text = `<cpu mode='${mode}'>: nested virtualization is disabled, so the guest can no longer run its own VMs or WSL 2`;
  result.notices.push({ line: cpu.line, text, feature: FEATURE });
};
