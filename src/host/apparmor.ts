import { readFile } from 'node:fs/promises';
import { join } from 'node:path';

const LOADED_PROFILES = '/sys/kernel/security/apparmor/profiles';
const PROFILE = '/etc/apparmor.d/usr.bin.swtpm';
const LOCAL_RULES = '/etc/apparmor.d/local/usr.bin.swtpm';
/** The installed packaging/apparmor/swtpm. */
const KEMARI_RULES = '/usr/share/kemari/apparmor/swtpm';

export const SWTPM_PROFILE_REMEDY = `echo 'include if exists "${KEMARI_RULES}"' >>${LOCAL_RULES} && apparmor_parser -r ${PROFILE}`;

/**
 * The command that lets Kemari use swtpm, if AppArmor enforces swtpm's own profile, as on Ubuntu. Local rules that allow
 * `sys_chroot` count as the site's own solution.
 */
export async function swtpmProfileRemedy(root = '/'): Promise<string | undefined> {
  const read = (path: string) => readFile(join(root, path), 'utf8').catch(() => '');
  if (!/^(?:\/usr\/bin\/)?swtpm \((?:enforce|kill)\)$/m.test(await read(LOADED_PROFILES))) return undefined;
  const rules = (await read(LOCAL_RULES)).replace(/#(?!include).*/g, '');
  if (rules.includes(KEMARI_RULES) || rules.includes('sys_chroot')) return undefined;
  return SWTPM_PROFILE_REMEDY;
}
