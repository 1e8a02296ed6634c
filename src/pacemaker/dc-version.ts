// The behaviour that depends on the Pacemaker version of the DC. Pure.
import { descendants, type Element } from '../common/xml.js';
import { pairsOf } from './resources.js';

/** @param cib any XML that contains crm_config; without a version, the DC counts as older */
export function isDcOlderThan(cib: Element, version: string): boolean {
  const [section] = cib.name === 'crm_config' ? [cib] : descendants(cib, 'crm_config');
  const found = (section && pairsOf(section).get('dc-version')) ?? '';
  return found.localeCompare(version, 'en', { numeric: true }) < 0;
}

/**
 * Since Pacemaker 2.1.7, a change of the status section by cibadmin starts a DC election (do_cib_updated). Every
 * controller then writes its operation history again, which undoes the change.
 */
export function keepsHistoryEdits(cib: Element): boolean {
  return isDcOlderThan(cib, '2.1.7');
}
