// Reads the settings that decide which URIs libvirt-guests.service connects to.
import { lstat, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { variableOf } from '../common/environment-file.js';

/** Debian's and RHEL's. */
const SERVICE_FILES = ['/etc/default/libvirt-guests', '/etc/sysconfig/libvirt-guests'] as const;
const CLIENT_FILE = '/etc/libvirt/libvirt.conf';
const ENABLED_LINK = '/etc/systemd/system/multi-user.target.wants/libvirt-guests.service';

export interface GuestsService {
  /** The file that sets, or would set, `URIS`. */
  readonly file: string;
  /** With `default` and aliases resolved, if libvirt.conf defines them. */
  readonly uris: readonly string[];
}

/** @returns undefined unless the service is enabled */
export async function readGuestsService(root = '/'): Promise<GuestsService | undefined> {
  if (!(await lstat(join(root, ENABLED_LINK)).catch(() => undefined))) return undefined;
  const read = (path: string) => readFile(join(root, path), 'utf8').catch(() => undefined);
  const [client, debian, rhel] = await Promise.all([CLIENT_FILE, ...SERVICE_FILES].map(read));
  const isRhel = debian === undefined && (await lstat(join(root, '/etc/sysconfig')).catch(() => undefined));
  const entries = (client ?? '').replace(/^[ \t]*#.*$/gm, '').matchAll(/["']([\w-]+)=([^"']+)["']/g);
  const aliases = new Map([...entries].map(([, alias, uri]) => [alias, uri]));
  const listed = variableOf(debian ?? rhel, 'URIS') ?? 'default';
  const fallback = variableOf(debian ?? rhel, 'LIBVIRT_DEFAULT_URI') ?? variableOf(client, 'uri_default');
  const uris = (listed.match(/\S+/g) ?? []).map((uri) => (uri === 'default' ? (fallback ?? uri) : uri));
  return { file: SERVICE_FILES[isRhel ? 1 : 0], uris: uris.map((uri) => aliases.get(uri) ?? uri) };
}
