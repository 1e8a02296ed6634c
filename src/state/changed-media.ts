// Reads the engine's record of `kemari media`. The engine owns its format; see definition/media.rs.
import { readFile } from 'node:fs/promises';
import * as v from 'valibot';
import { bounded } from '../common/bounded.js';
import { limits } from '../common/limits.js';
import type { ResourcePaths } from '../common/paths.js';
import type { Vm } from '../domain/vm.js';

const changedMedia = v.record(
  v.string(),
  v.object({ replaces: v.string(), medium: v.nullish(v.string(), null) }),
);
/** By target name. An entry applies while the domain XML names the medium that it `replaces`; '' is an empty drive. */
export type ChangedMedia = v.InferOutput<typeof changedMedia>;

/** A missing or damaged record is empty. */
export async function readChangedMedia({
  media_record,
}: Pick<ResourcePaths, 'media_record'>): Promise<ChangedMedia> {
  const reading = bounded('reading media.json', readFile(media_record, 'utf8'), limits.disk_stuck_ms);
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), changedMedia), await reading.catch(() => ''));
  return parsed.success ? parsed.output : {};
}

/** Empties the drives whose configured image was ejected or replaced. A start does not need those images. */
export async function withoutReplacedMedia<Machine extends Pick<Vm, 'cdroms'>>(
  vm: Machine,
  paths: Pick<ResourcePaths, 'media_record'>,
): Promise<Machine> {
  if (vm.cdroms.length === 0) return vm;
  const changed = await readChangedMedia(paths);
  const cdroms = vm.cdroms.map((drive) =>
    changed[drive.name]?.replaces === drive.medium ? { ...drive, medium: undefined } : drive,
  );
  return { ...vm, cdroms };
}
