// Whether a quorum device can be made to prefer the node that has the grant. Pure.
const COMMANDS = 'quorum.device.heuristics.exec_';
export const TIE_BREAK_KEY = `${COMMANDS}kemari`;

export const SITE_HEURISTICS = {
  reason: "the quorum device's heuristics could prefer the node without the guest",
  next_step: 'pcs quorum device heuristics remove',
} as const;

/** `impossible`: the site's heuristics can pass on both nodes, and a further one cannot outweigh them. */
export function tieBreakOf(
  cmap: ReadonlyMap<string, string>,
  nodes: number,
): 'needless' | 'needed' | 'impossible' {
  if (nodes !== 2 || !cmap.has('quorum.device.net.host')) return 'needless';
  const hasOthers = [...cmap.keys()].some((key) => key.startsWith(COMMANDS) && key !== TIE_BREAK_KEY);
  return hasOthers ? 'impossible' : 'needed';
}
