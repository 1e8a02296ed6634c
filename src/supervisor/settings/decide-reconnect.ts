// Decides whether the two nodes of a pair could connect again. An established link outlasts a change that would prevent the
// next one, and the guest would then stay unprotected after a failover. Pure.
import type { Problem } from '../../common/reason-code.js';

/** The credential of a node with transport=plain. */
export const PLAIN = 'plain';

/** See `PublishedSettings`. */
export type Credential = { readonly value: string } | { readonly error: string };

export interface ReconnectEvidence {
  readonly me: string;
  readonly peer: string;
  /** One of the two nodes. */
  readonly secondary: string;
  readonly credential: Credential;
  /** Undefined if the peer has published none. That node reports its own unusable key. */
  readonly peer_credential: string | undefined;
  /** This node's sync addresses name the peer. */
  readonly has_peer_address: boolean;
  /** Why a TCP connection to the peer has failed. */
  readonly port_error?: string | undefined;
}

/** Returns the first obstacle to a connection from this node. Either node may be the next one to dial. */
export function reconnectHazard(evidence: ReconnectEvidence): Problem | undefined {
  const { me, peer, secondary, credential, peer_credential, port_error } = evidence;
  const hazard = (why: string, cause: Problem['cause']): Problem => ({
    reason: `${me} could not connect to ${peer} again: ${why}`,
    cause,
  });
  if ('error' in credential) return hazard(credential.error, { code: 'sync-key', node: secondary });
  if (peer_credential !== undefined && peer_credential !== credential.value)
    return [credential.value, peer_credential].includes(PLAIN)
      ? hazard('only one of them uses transport=plain', { code: 'transport-differs', node: secondary })
      : hazard('their sync keys differ', { code: 'sync-key', node: secondary });
  if (!evidence.has_peer_address)
    return hazard(`it has no sync address for ${peer}`, { code: 'wrong-peer', node: peer });
  return port_error === undefined ? undefined : hazard(port_error, { code: 'peer-unreachable', node: peer });
}
