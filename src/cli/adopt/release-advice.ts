// Tells the operator how to keep the settings that a release would change. Pure.
import { attributeAt } from '../../common/xml.js';
import { section } from '../import-domain.js';
import type { DomainChange } from './domain-differences.js';

export interface DefinitionChanges {
  /** How libvirt's definition differs from the VM as Kemari runs it. */
  readonly changes: readonly DomainChange[];
  /** The drives whose medium `kemari media` has changed. Kemari's domain XML still names the old medium. */
  readonly changed_drives: readonly string[];
  /** The file for `virsh define`. Undefined if libvirt already has the domain. */
  readonly file: string | undefined;
  /** Kemari's domain XML, if `--definition` can still replace the saved definition with it. */
  readonly alternative: string | undefined;
}

function isMediumOf(drive: string, { part, child }: DomainChange): boolean {
  return part.name === 'disk' && child === 'source' && attributeAt(part, 'target', 'dev') === drive;
}

export function describeDefinitionChanges(definition: DefinitionChanges): string[] {
  const { changes, changed_drives, file, alternative } = definition;
  const drives = changed_drives.filter((drive) => changes.some((change) => isMediumOf(drive, change)));
  const hasOthers = changes.some((change) => !drives.some((drive) => isMediumOf(drive, change)));
  const offer = hasOthers ? alternative : undefined;
  const where =
    file === undefined
      ? 'with virsh edit'
      : `in ${offer === undefined ? file : 'the definition that you use'}`;
  return [
    ...section(
      `libvirt's definition changes the guest:`,
      changes.map(({ text }) => text),
    ),
    ...(changes.some(({ part }) => part.name === 'interface')
      ? ["The guest's IP addresses may not work on another network."]
      : []),
    ...(offer === undefined ? [] : [`To keep the settings of ${offer}, add --definition ${offer}`]),
    ...drives.map(
      (drive) => `To keep the change that kemari media has made to ${drive}, edit its <source> ${where}`,
    ),
  ];
}
