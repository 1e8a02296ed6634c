// Probes the programs that a Xen domain needs on this host.
import { readFile } from 'node:fs/promises';
import { execa } from 'execa';
import { limits } from '../../common/limits.js';

/**
 * The release of Xen for which Kemari's library was built. The name of libxenctrl contains it.
 * @returns undefined if the library is missing, and an empty string if it names no release
 */
export async function releaseOfLibrary(path: string): Promise<string | undefined> {
  const contents = await readFile(path, 'latin1').catch(() => undefined);
  return contents === undefined ? undefined : (/libxenctrl(?:\.so\.|-)(\d+\.\d+)/.exec(contents)?.[1] ?? '');
}

/** The names that `qemu OPTION help` lists. Empty if QEMU cannot be run. */
export async function qemuChoices(
  emulator: string,
  option: '-accel' | '-machine' | '-device',
): Promise<string[]> {
  const { failed, stdout } = await execa(emulator, [option, 'help'], {
    reject: false,
    stdin: 'ignore',
    timeout: limits.host_probe_ms,
    killSignal: 'SIGKILL',
    maxBuffer: limits.host_probe_bytes,
  });
  return failed ? [] : (stdout.match(option === '-device' ? /(?<=^name ")[^"]+/gm : /^\S+/gm) ?? []);
}
