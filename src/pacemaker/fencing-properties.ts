// Reads the cluster properties that Pacemaker 3.0.2 has renamed from `stonith-*` to `fencing-*`. Pure.
import { descendants, type Element } from '../common/xml.js';
import { isNo } from './cib.js';
import { isDcOlderThan } from './dc-version.js';

/**
 * The values of a property in all property sets. Since 3.0.2, the new name hides the old one (cluster_option_value in
 * Pacemaker's lib/common/options.c). With an older DC, the values of the new name come last, because an update activates them.
 */
export function fencingPropertyValues(
  properties: Element,
  suffix: 'enabled' | 'watchdog-timeout' | 'max-attempts' | 'timeout',
): string[] {
  const valuesOf = (name: string): string[] =>
    descendants(properties, 'nvpair')
      .filter(({ attributes }) => attributes.get('name') === name)
      .flatMap(({ attributes }) => attributes.get('value') ?? []);
  const renamed = valuesOf(`fencing-${suffix}`);
  if (renamed.length > 0 && !isDcOlderThan(properties, '3.0.2')) return renamed;
  return [...valuesOf(`stonith-${suffix}`), ...renamed];
}

/** Whether the cluster's section of properties turns fencing off. */
export function isUnfenced(properties: Element): boolean {
  return fencingPropertyValues(properties, 'enabled').some(isNo);
}

/** How the names of these properties begin in this cluster. Once set, a new name hides the deprecated one. */
export function fencingPrefix(cib: Element): 'stonith' | 'fencing' {
  return isDcOlderThan(cib, '3.0.2') ? 'stonith' : 'fencing';
}

/** The command that turns fencing on. It avoids the deprecated name wherever the cluster knows the new one. */
export function enableFencingCommand(cib: Element): string {
  const isRenamed = descendants(cib, 'crm_config').some((properties) =>
    descendants(properties, 'nvpair').some(
      ({ attributes }) => attributes.get('name') === 'fencing-enabled' && isNo(attributes.get('value')),
    ),
  );
  return `pcs property set ${isRenamed ? 'fencing' : fencingPrefix(cib)}-enabled=true`;
}
