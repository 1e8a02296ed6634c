// `kemari setup-virsh` adds the URI alias `kemari` to libvirt's client configuration.
import { readFile, realpath, stat } from 'node:fs/promises';
import { writeDurably } from '../common/durable-file.js';
import { AgentError, messageOf, systemCodeOf } from '../common/error.js';
import { writeAll } from '../common/write-all.js';

const CONFIGURATION = '/etc/libvirt/libvirt.conf';
const ALIAS = 'kemari=qemu+ext:///system?command=/usr/lib/kemari/libvirt-server';

/** The start of the alias list, and its entries and comments. */
const ALIASES = /^([ \t]*uri_aliases\s*=\s*\[)((?:"[^"]*"|'[^']*'|#.*\n|[^\]"'#])*)\]/m;

/** Keeps all other settings and aliases. Pure. @throws AgentError refused: the file cannot take the alias */
export function withAlias(configuration: string, path = CONFIGURATION): string {
  const [, start, entries] = ALIASES.exec(configuration) ?? [];
  if (start === undefined || entries === undefined) {
    if (/^\s*uri_aliases\b/m.test(configuration))
      throw new AgentError('refused', `uri_aliases in ${path} is not a list: correct it and try again`);
    return `${configuration.replace(/(?<=[^\n])$/, '\n')}uri_aliases = [\n  "${ALIAS}",\n]\n`;
  }
  const existing = [...entries.matchAll(/"([^"]*)"|'([^']*)'|#.*/g)]
    .map(([, double, single]) => double ?? single)
    .find((entry) => entry?.startsWith('kemari='));
  if (existing === ALIAS) return configuration;
  if (existing !== undefined)
    throw new AgentError('refused', `${path} has another alias named kemari: remove it and try again`);
  return configuration.replace(ALIASES, () => `${start}\n  "${ALIAS}",${entries}]`);
}

export async function setUpVirsh(): Promise<number> {
  if (process.geteuid?.() !== 0) throw new AgentError('not-permitted', 'run kemari setup-virsh as root');
  try {
    const path = await realpath(CONFIGURATION);
    const before = await readFile(path, 'utf8');
    const after = withAlias(before);
    if (after !== before) await writeDurably(path, after, (await stat(path)).mode & 0o777);
  } catch (error) {
    if (error instanceof AgentError) throw error;
    // A file that exists before its package does would make the package manager ask about it.
    if (systemCodeOf(error) === 'ENOENT')
      throw new AgentError('missing-requirement', `${CONFIGURATION} does not exist: install virsh first`);
    throw new AgentError('refused', `failed to update ${CONFIGURATION}: ${messageOf(error)}`, {
      cause: error,
    });
  }
  writeAll(1, `${CONFIGURATION} has the alias kemari. Try: virsh -c kemari list --all --title\n`);
  return 0;
}
