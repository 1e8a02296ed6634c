/**
 * The value of an outdate request or acknowledgement. Supervisors exchange it over the cluster network as a private
 * node attribute. Such attributes are not in the CIB and disappear when their node leaves.
 */
export interface OutdateToken {
  /** The last outdated generation. */
  readonly through: number;
  /** The requesting engine instance. An acknowledgement for an earlier instance does not count. */
  readonly engine_id: string;
}

export function formatToken({ through, engine_id }: OutdateToken): string {
  return `${through}:${engine_id}`;
}

/** @returns undefined if the attribute is missing or malformed */
export function parseToken(text: string | undefined): OutdateToken | undefined {
  const [, through, engine_id] = /^(\d{1,15}):([0-9a-f-]{36})$/.exec(text ?? '') ?? [];
  return through === undefined || engine_id === undefined
    ? undefined
    : { through: Number(through), engine_id };
}

export type OutdateTokens = ReadonlyMap<string, OutdateToken>;

export function sameToken(one: OutdateToken | undefined, other: OutdateToken | undefined): boolean {
  return one?.through === other?.through && one?.engine_id === other?.engine_id;
}
