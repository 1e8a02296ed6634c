// Reads the engine's record of `kemari media`. The engine owns its format; see definition/media.rs.
import { readFile } from 'node:fs/promises';
import * as v from 'valibot';
import { bounded } from '../common/bounded.js';
import { limits } from '../common/limits.js';
import type { ResourcePaths } from '../common/paths.js';
import type { Vm } from '../domain/vm.js';

const record = v.pipe(v.string(), v.parseJson(), v.record(v.string(), v.object({ replaces: v.string() })));

/** Empties the drives whose configured image was ejected or replaced. A start does not need those images. */
export async function withoutReplacedMedia<Machine extends Pick<Vm, 'cdroms'>>(
  vm: Machine,
  { media_record }: Pick<ResourcePaths, 'media_record'>,
): Promise<Machine> {
  if (vm.cdroms.length === 0) return vm;
  const reading = bounded('reading media.json', readFile(media_record, 'utf8'), limits.disk_stuck_ms);
  const parsed = v.safeParse(record, await reading.catch(() => ''));
  if (!parsed.success) return vm;
  const cdroms = vm.cdroms.map((drive) =>
    parsed.output[drive.name]?.replaces === drive.medium ? { ...drive, medium: undefined } : drive,
  );
  return { ...vm, cdroms };
}
