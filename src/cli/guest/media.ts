// `kemari media`.
import { resolve } from 'node:path';
import { AgentError, quote } from '../../common/error.js';
import type { Environment } from '../../common/paths.js';
import { printable } from '../../common/printable.js';
import { writeAll } from '../../common/write-all.js';
import { changeDrive } from './change-drive.js';
import { requireLocalGuest } from './local-guest.js';

export interface MediaOptions {
  readonly name: string;
  readonly target: string;
  readonly file: string | undefined;
  readonly eject: boolean;
  /** Opens a tray that the guest has locked. */
  readonly force: boolean;
}

export async function media(
  { name, target, file, eject, force }: MediaOptions,
  env: Environment,
): Promise<number> {
  if (eject === (file !== undefined))
    throw new AgentError('unknown-command', 'give either an ISO image or --eject: see kemari media --help');
  const guest = await requireLocalGuest('media', name, env);
  const path = file === undefined ? null : resolve(file);
  const drive = `${quote(target)} of ${guest.paths.resource}`;
  await changeDrive(guest, {
    goal: `change the medium in ${drive}`,
    activity: 'waiting for both nodes',
    send: (engine) => engine.changeMedium(target, path, force),
  });
  writeAll(1, `${drive} ${path === null ? 'is empty' : `holds ${printable(path)}`}.\n`);
  return 0;
}
