/** A Corosync link on which every node has an address. */
export interface CorosyncLink {
  readonly number: number;
  /** IP address or host name, by node name. */
  readonly hosts: ReadonlyMap<string, string>;
}

/** Kronosnet supports links 0 to 7. */
const LINK_NUMBERS = [0, 1, 2, 3, 4, 5, 6, 7];

/** Parses the output of `corosync-cmapctl`, which has lines such as `quorum.two_node (u8) = 1`. */
export function parseCmap(output: string): ReadonlyMap<string, string> {
  const map = new Map<string, string>();
  for (const line of output.split('\n')) {
    const [, key, value] = /^(\S+) \(\w+\) = (.*)$/.exec(line) ?? [];
    if (key !== undefined && value !== undefined) map.set(key, value.trim());
  }
  return map;
}

/**
 * Lists the links, starting with the one that Corosync is least likely to use. In passive mode, Corosync uses the link with the
 * highest priority, and among those the lowest number (corosync.conf(5), link_mode).
 *
 * @param namesById Pacemaker's node names, for nodes that corosync.conf does not name
 */
export function standbyLinksFirst(
  cmap: ReadonlyMap<string, string>,
  namesById: ReadonlyMap<string, string>,
): CorosyncLink[] {
  const nodes = [...new Set([...cmap.keys()].flatMap((key) => /^nodelist\.node\.\d+/.exec(key)?.[0] ?? []))];
  const priority = (link: number) => Number(cmap.get(`totem.interface.${link}.knet_link_priority`) ?? 1);
  return LINK_NUMBERS.toSorted((a, b) => priority(a) - priority(b) || b - a).flatMap((number) => {
    const hosts = new Map<string, string>();
    for (const node of nodes) {
      const name = cmap.get(`${node}.name`) ?? namesById.get(cmap.get(`${node}.nodeid`) ?? '');
      const host = cmap.get(`${node}.ring${number}_addr`);
      if (name === undefined || host === undefined) return [];
      hosts.set(name, host);
    }
    return hosts.size > 0 ? [{ number, hosts }] : [];
  });
}
