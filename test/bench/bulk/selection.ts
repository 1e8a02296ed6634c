// The parts of npm run bench -- --bulk, their columns, and those that a command line selects.
import type { Arguments } from '../arguments.js';
import type { Data, FileLoad } from './guest.js';
import type { DatabaseLoad } from './postgres.js';

/** A guest and its conditions. */
export interface Column {
  readonly guest: 'plain' | 'mirrored' | 'guarded';
  readonly hasSlowLink?: true;
  readonly hasSlowDisks?: true;
  /** Other clients measure their reply times. Their checkpoints add to the link bytes. */
  readonly hasClients?: true;
  readonly isProfiled?: true;
}

export const COLUMNS = {
  unprotected: { guest: 'plain', hasClients: true },
  'blockdev-mirror, 1 Gbit/s': { guest: 'mirrored', hasSlowLink: true, hasClients: true },
  'protected, 1 Gbit/s': { guest: 'guarded', hasSlowLink: true, hasClients: true },
  protected: { guest: 'guarded' },
  'slow link': { guest: 'guarded', hasSlowLink: true },
  'slow disks': { guest: 'guarded', hasSlowDisks: true },
  'slow link and disks': { guest: 'guarded', hasSlowLink: true, hasSlowDisks: true },
  profiled: { guest: 'guarded', isProfiled: true },
} as const satisfies Record<string, Column>;
export type ColumnName = keyof typeof COLUMNS;

export interface Part<Load> {
  readonly name: string;
  readonly load: Load;
  readonly columns: readonly ColumnName[];
}

function compared<Load extends string>(load: Load): Part<Load> {
  const columns = ['unprotected', 'blockdev-mirror, 1 Gbit/s', 'protected, 1 Gbit/s', 'protected'] as const;
  return { name: `bulk-${load}`, load, columns };
}

const FILE_PARTS: readonly Part<FileLoad>[] = [
  ...(['scan', 'direct-write', 'write', 'copy', 'serve', 'serve-cached', 'receive'] as const).map(compared),
  { name: 'bulk-overlap', load: 'direct-write', columns: ['slow link', 'slow disks', 'slow link and disks'] },
  { name: 'bulk-cpu', load: 'direct-write', columns: ['profiled'] },
];
const DATABASE_PARTS: readonly Part<DatabaseLoad>[] = (['pg-scan', 'pg-load'] as const).map(compared);
const PARTS = [...FILE_PARTS, ...DATABASE_PARTS].map(({ name }) => name);

export const BULK: readonly string[] = [
  ...PARTS,
  'protected',
  'random-data',
  'text-data',
  'shared-disk',
  'qcow2-disk',
];

export interface Selection {
  readonly files: readonly Part<FileLoad>[];
  readonly database: readonly Part<DatabaseLoad>[];
  readonly kinds: readonly Data[];
  readonly isShared: boolean;
  readonly isQcow2: boolean;
}

/** A quick run omits text, unless `--only` names it. */
export function select({ only, quick }: Pick<Arguments, 'only' | 'quick'>): Selection {
  const isQcow2 = only.includes('qcow2-disk');
  // qemu-storage-daemon writes a qcow2 image, and slow-writes.c cannot slow it down.
  const isWanted = ({ name }: Part<unknown>): boolean =>
    PARTS.some((part) => only.includes(part)) ? only.includes(name) : !(isQcow2 && name === 'bulk-overlap');
  const narrow = <Load>(part: Part<Load>): Part<Load> => ({
    ...part,
    columns: part.columns.filter((name) => COLUMNS[name].guest === 'guarded' || !only.includes('protected')),
  });
  const named = (['random', 'text'] as const).filter((kind) => only.includes(`${kind}-data`));
  return {
    files: FILE_PARTS.filter(isWanted).map(narrow),
    database: DATABASE_PARTS.filter(isWanted).map(narrow),
    kinds: named.length > 0 ? named : quick ? ['random'] : ['random', 'text'],
    isShared: only.includes('shared-disk'),
    isQcow2,
  };
}
