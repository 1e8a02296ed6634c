// Tells the operator how to keep the settings that a release would change. Pure.
import { section } from '../import-domain.js';

export interface DefinitionChanges {
  /** How libvirt's definition differs from the VM as Kemari runs it. */
  readonly changes: readonly string[];
  /** The drives whose medium `kemari media` has changed. Kemari's domain XML still names the old medium. */
  readonly changed_drives: readonly string[];
  /** The file for `virsh define`. Undefined if libvirt already has the domain. */
  readonly file: string | undefined;
  /** Kemari's domain XML, if `--definition` can still replace the saved definition with it. */
  readonly alternative: string | undefined;
}

export function describeDefinitionChanges(definition: DefinitionChanges): string[] {
  const { changes, changed_drives, file, alternative } = definition;
  const isMediumOf = (drive: string, line: string) => line.startsWith(`disk ${drive}: source`);
  const drives = changed_drives.filter((drive) => changes.some((line) => isMediumOf(drive, line)));
  const hasOthers = changes.some((line) => !drives.some((drive) => isMediumOf(drive, line)));
  const offer = hasOthers ? alternative : undefined;
  const where =
    file === undefined
      ? 'with virsh edit'
      : `in ${offer === undefined ? file : 'the definition that you use'}`;
  return [
    ...section(`libvirt's definition changes the guest:`, changes),
    ...(changes.some((line) => line.startsWith('interface '))
      ? ["The guest's IP addresses may not work on another network."]
      : []),
    ...(offer === undefined ? [] : [`To keep the settings of ${offer}, add --definition ${offer}`]),
    ...drives.map(
      (drive) => `To keep the change that kemari media has made to ${drive}, edit its <source> ${where}`,
    ),
  ];
}
