import type { Finding } from '../finding.js';
import type { AdaptedFeature } from './adapted.js';

/** The notices about settings that neither the guest's programs nor its users depend on. */
export const MINOR: readonly string[] = [
  'host-tuning',
  'disk-tuning',
  'drive-detail',
  'startup-policy',
  'memory-backing',
  'security-label',
  'lease',
  'hotplug',
  'host-cpu-detail',
  'timer-detail',
  'io-ports',
  'address-type',
  'unused-controller',
  'placeholder',
  'virtio-serial-ports',
  'option-rom',
  'display-option',
  'console-backend',
  'empty-drive',
  'no-effect',
] satisfies AdaptedFeature[];

/** Splits notices by whether they change what the guest or its users see. Each part keeps its order. */
export function rankNotices(notices: readonly Finding[]): Record<'visible' | 'minor', Finding[]> {
  const isMinor = ({ feature }: Finding): boolean => MINOR.includes(feature ?? '');
  return { visible: notices.filter((notice) => !isMinor(notice)), minor: notices.filter(isMinor) };
}
