// The libvirt definition that `kemari adopt` keeps for `kemari release`. It is the only state of the two commands.
// Its first line is an XML comment with the facts that a dump lacks, so `virsh define` accepts the file.
import { readFile } from 'node:fs/promises';
import * as v from 'valibot';
import { AgentError, messageOf, systemCodeOf } from '../../common/error.js';

const origin = v.object({
  /** The node on which libvirt had the guest. It has the newest data until Kemari has run the guest. */
  node: v.string(),
  autostarts: v.boolean(),
  /** Pacemaker deletes the constraints together with a VirtualDomain resource. */
  virtual_domain: v.nullable(
    v.object({
      /** The command that creates the resource again. */
      command: v.string(),
      /** The arguments of that command after the resource name. Files up to release 0.8.0 have only the command. */
      arguments: v.optional(v.array(v.string())),
      constraints: v.array(v.object({ old: v.string(), replacement: v.nullable(v.string()) })),
    }),
  ),
  /**
   * The digests of each domain XML that this adoption has imported. A repeated command may replace such a file. It must,
   * because libvirt's dump of a transient domain changes when adopt defines that domain.
   */
  imports: v.optional(v.array(v.string()), []),
});
export type Origin = v.InferOutput<typeof origin>;
export type SavedVirtualDomain = NonNullable<Origin['virtual_domain']>;

export interface SavedDefinition {
  readonly origin: Origin;
  readonly xml: string;
}

export function savedPath(resource: string): string {
  return `/etc/kemari/libvirt/${resource}.xml`;
}

/** Pure. */
export function formatSaved(saved: SavedDefinition): string {
  // An XML comment must not contain two hyphens in a row.
  const json = JSON.stringify(saved.origin).replaceAll(/(?<=-)-/g, String.raw`\u002d`);
  return `<!-- kemari adopt: ${json} -->\n${saved.xml}`;
}

/** Returns undefined if the text has no valid first line. Pure. */
export function parseSaved(text: string): SavedDefinition | undefined {
  const [, json = '', xml = ''] = /^<!-- kemari adopt: ([^\n]*) -->\n([^]*)$/.exec(text) ?? [];
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), origin), json);
  return parsed.success ? { origin: parsed.output, xml } : undefined;
}

/** @returns undefined if this node has none. @throws AgentError bad-config */
export async function readSaved(resource: string): Promise<SavedDefinition | undefined> {
  const path = savedPath(resource);
  const text = await readFile(path, 'utf8').catch((error: unknown) => {
    if (systemCodeOf(error) === 'ENOENT') return undefined;
    throw new AgentError('bad-config', `failed to read ${path}: ${messageOf(error)}`, { cause: error });
  });
  if (text === undefined) return undefined;
  const saved = parseSaved(text);
  if (saved) return saved;
  throw new AgentError(
    'bad-config',
    `${path} lacks the first line that kemari adopt wrote: copy the file from another node, or move it away`,
  );
}
