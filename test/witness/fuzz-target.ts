// Feeds mutants to the witness's parser and ledger, and to the parser of its replies.
import { createHmac } from 'node:crypto';
import { expect } from 'vitest';
import { witnessKeyOf, type WitnessKey } from '../../src/witness/key.js';
import { Ledger } from '../../src/witness/ledger.js';
import { seal, unseal, witnessReply, witnessRequest } from '../../src/witness/protocol.js';

const KEY = witnessKeyOf(Buffer.alloc(32, 7));
const TOKEN = '0123456789abcdef'.repeat(2);
const envelope = { v: 1, nonce: TOKEN } as const;
const beat = {
  ...envelope,
  kind: 'beat',
  ticket: TOKEN,
  side: 'primary',
  sequence: 17,
  armed: true,
} as const;
const ticket = { id: TOKEN, granted: 'secondary', peer_silent_ms: 800, peer_armed: true } as const;
const messages = [
  { ...envelope, kind: 'ping' },
  { ...envelope, kind: 'open', resource: 'vm1' },
  beat,
  { ...beat, claim: 'early' },
  { ...envelope, kind: 'reply', clock_ms: 1000, ticket },
] as const;

export const sampleMessages = messages.map((message) => JSON.stringify(message));
/** Whole datagrams, as Latin-1. */
export const sampleDatagrams = messages.map((message) => seal(KEY, message).toString('latin1'));

/** Authenticates any text, as a faulty node with the key could. */
export function sealText({ id, secret }: WitnessKey, text: string): Buffer {
  const body = Buffer.from(text);
  return Buffer.concat([Buffer.from(id, 'hex'), createHmac('sha256', secret).update(body).digest(), body]);
}

/** Each accepted request must lead to a reply that a node accepts. */
export function answerMutant(mutant: string): void {
  const datagram = sealText(KEY, mutant);
  unseal(witnessReply, [KEY], datagram);
  const request = unseal(witnessRequest, [KEY], datagram)?.message;
  if (!request) return;
  const ledger = new Ledger(() => undefined);
  const opened = ledger.open(request.kind === 'open' ? request.resource : 'vm1', 0);
  const view = request.kind === 'beat' ? ledger.beat({ ...request, ticket: opened?.id ?? '' }, 1) : opened;
  const reply = { v: 1, kind: 'reply', nonce: request.nonce, clock_ms: 1, ticket: view ?? null } as const;
  expect(unseal(witnessReply, [KEY], seal(KEY, reply))?.message).toEqual(reply);
}

/** Only an unchanged datagram may pass. */
export function authenticateMutant(mutant: string): void {
  const datagram = Buffer.from(mutant, 'latin1');
  const accepted = unseal(witnessRequest, [KEY], datagram) ?? unseal(witnessReply, [KEY], datagram);
  expect(accepted !== undefined).toBe(sampleDatagrams.includes(datagram.toString('latin1')));
}
