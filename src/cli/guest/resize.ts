// `kemari resize`.
import { AgentError, quote } from '../../common/error.js';
import type { Environment } from '../../common/paths.js';
import { writeAll } from '../../common/write-all.js';
import { formatBytes } from '../../common/format-bytes.js';
import { changeDrive } from './change-drive.js';
import { requireLocalGuest } from './local-guest.js';

const UNITS = 'BKMGT';
const SIZE = /^(?<plus>\+?)(?<number>\d{1,16}(?:\.\d{1,9})?)(?:(?<unit>[KMGT])(?:iB)?|B)$/i;

export interface Size {
  readonly bytes: number;
  readonly is_relative: boolean;
}

/** The unit is mandatory, because qemu-img, virsh and lvextend each assume another one. @throws AgentError */
export function parseSize(text: string): Size {
  const { plus, number, unit = 'B' } = SIZE.exec(text)?.groups ?? {};
  const bytes = Math.ceil(Number(number) * 1024 ** UNITS.indexOf(unit.toUpperCase()));
  if (Number.isSafeInteger(bytes)) return { bytes, is_relative: plus === '+' };
  throw new AgentError(
    'unknown-command',
    `invalid size "${quote(text)}": give a number and one of the units B, K, M, G and T, such as 40G or +10G`,
  );
}

export async function resize(name: string, target: string, size: string, env: Environment): Promise<number> {
  const given = parseSize(size);
  const guest = await requireLocalGuest('resize', name, env);
  const disk = guest.engine.drives?.find((drive) => drive.name === target);
  // The engine names the disks if the guest has no such disk.
  const before = disk?.kind === 'disk' ? disk.bytes : 0;
  const bytes = given.bytes + (given.is_relative ? before : 0);
  const { resource } = guest.paths;
  await changeDrive(guest, {
    goal: `resize ${quote(target)} of ${resource}`,
    activity: `preparing ${formatBytes(Math.max(bytes - before, 0))} of storage on each node`,
    send: (engine) => engine.resizeDisk(target, bytes),
  });
  const outcome =
    bytes === before
      ? `already has ${formatBytes(bytes)}`
      : `has grown from ${formatBytes(before)} to ${formatBytes(bytes)}`;
  writeAll(1, `${target} of ${resource} ${outcome}.\n`);
  return 0;
}
