// The CD-ROM images that the nodes of a VM lack. They are no hazard, because the guest boots and gets a replica without them.
import { mediaAttribute } from '../supervisor/boot/attributes.js';

/** An entry of `protection.missing_media` in `kemari status --json`. */
export interface MissingMedium {
  readonly drive: string;
  readonly path: string;
  readonly nodes: readonly string[];
  /** False while the guest still has the image open. */
  readonly is_empty: boolean;
}

/**
 * Pure.
 * @param values the media attribute of each node that runs an instance
 */
export function missingMedia(values: ReadonlyMap<string, string>, primary: string | null): MissingMedium[] {
  const reports = mediaAttribute.parse(values);
  const found = new Map<string, MissingMedium>();
  for (const [node, drives] of reports)
    for (const { name: drive, missing: path } of drives) {
      if (path === undefined) continue;
      const key = `${drive} ${path}`;
      const nodes = [...(found.get(key)?.nodes ?? []), node].sort();
      const is_empty = reports.get(primary ?? node)?.find(({ name }) => name === drive)?.medium === null;
      found.set(key, { drive, path, nodes, is_empty });
    }
  return [...found.values()];
}

export function describeMissingMedium({ drive, path, nodes, is_empty }: MissingMedium): string {
  const cause = `${path} is missing on ${nodes.join(' and ')}`;
  return is_empty
    ? `${drive} is empty, because ${cause}`
    : `${cause}; ${drive} becomes empty if a boot or a new replica needs the image`;
}
