import { and, type Finding } from './finding.js';

/** Reports the engine's tables in a saved ruleset. `files` has the text of each firewall file, by path. Pure. */
export function examineFirewall(node: string, files: ReadonlyMap<string, string>): readonly Finding[] {
  return [...files].flatMap(([path, text]) => {
    const tables = [...text.matchAll(/^[ \t]*table netdev (kemari-[\w.-]+)/gm)].map(([, name = '']) => name);
    if (tables.length === 0) return [];
    return {
      about: `firewall on ${node}`,
      verdict: 'weak',
      says: `${path} has a copy of Kemari's rules: nft can reject the whole file, so the host can boot without its firewall`,
      remedy: `delete ${and(tables.map((name) => `"table netdev ${name} { ... }"`))} from ${path}`,
    };
  });
}
