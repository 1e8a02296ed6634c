import { AgentError, quote } from '../common/error.js';
import { DROP_KINDS } from '../resolve/drop.js';
import type { BridgeOption } from '../resolve/network.js';

/** @throws AgentError unknown-command if a `--bridge [OLD=]NAME` value is invalid or ambiguous. */
export function parseBridges(values: readonly string[]): BridgeOption[] {
  const options = [...new Set(values)].map((value) => {
    const [, source, bridge] = /^(?:(.+)=)?(\w[\w.-]{0,14})$/.exec(value.trim()) ?? [];
    if (bridge === undefined)
      throw new AgentError(
        'unknown-command',
        `invalid --bridge "${quote(value)}": use an interface name of at most 15 characters, such as br0`,
      );
    return { source, bridge };
  });
  if (new Set(options.map(({ source }) => source)).size < options.length)
    throw new AgentError(
      'unknown-command',
      'two --bridge options select the same interfaces: use --bridge NETWORK=NAME once for each network',
    );
  return options;
}

/** @throws AgentError unknown-command if a `--drop KIND[,KIND...]` value names an unknown kind. */
export function parseDrops(values: readonly string[]): string[] {
  const kinds = values.flatMap((value) => value.toLowerCase().split(/[\s,]+/)).filter((kind) => kind !== '');
  const unknown = kinds.find((kind) => !DROP_KINDS.includes(kind));
  if (unknown !== undefined)
    throw new AgentError(
      'unknown-command',
      `invalid --drop "${quote(unknown)}": use one of ${DROP_KINDS.join(', ')}`,
    );
  return kinds;
}
