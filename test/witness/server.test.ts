// The server and the client over loopback.
import { randomBytes } from 'node:crypto';
import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import pino from 'pino';
import { expect, onTestFinished, test, vi } from 'vitest';
import { WitnessClient, type Endpoint, type Question } from '../../src/witness/client.js';
import { witnessKeyOf, type WitnessKey } from '../../src/witness/key.js';
import { witnessLimits } from '../../src/witness/limits.js';
import { seal, unseal, witnessReply, witnessRequest, type Side } from '../../src/witness/protocol.js';
import { serveWitness } from '../../src/witness/server.js';
import { sealText } from './fuzz-target.js';

const LOOPBACK = '127.0.0.1';
const newKey = () => witnessKeyOf(randomBytes(32));
const [KEY, OTHER_KEY] = [newKey(), newKey()];
const ping = (digit: string) => ({ v: 1, kind: 'ping', nonce: digit.repeat(32) }) as const;
const claim = (ticket: string, side: Side) =>
  ({ kind: 'beat', ticket, side, armed: true, claim: 'proven' }) as const;

function endpointOf(socket: Socket): Endpoint {
  onTestFinished(() => void socket.close());
  return socket.address();
}

async function bound() {
  const socket = createSocket('udp4').bind(0, LOOPBACK);
  await once(socket, 'listening');
  return { socket, endpoint: endpointOf(socket) };
}

async function witness() {
  const lines: string[] = [];
  const log = pino({}, { write: (line) => lines.push(line) });
  const endpoint = endpointOf(
    await serveWitness({ address: LOOPBACK, port: 0, keys: [KEY, OTHER_KEY], log }),
  );
  const client = new WitnessClient();
  const ask = async (question: Question, key: WitnessKey = KEY) =>
    (await client.ask(endpoint, key, question))?.ticket;
  const open = async () => (await ask({ kind: 'open', resource: 'vm1' }))?.id ?? '';
  return { endpoint, lines, ask, open };
}

/** Sends the datagrams and then a ping. Returns the nonces of the replies that precede the ping's. */
async function answered({ port }: Endpoint, datagrams: readonly Buffer[]): Promise<(string | undefined)[]> {
  const { socket } = await bound();
  const nonces: (string | undefined)[] = [];
  socket.on('message', (reply) => nonces.push(unseal(witnessReply, [KEY], reply)?.message.nonce));
  for (const datagram of [...datagrams, seal(KEY, ping('f'))]) socket.send(datagram, port, LOOPBACK);
  while (nonces.at(-1) !== ping('f').nonce) await once(socket, 'message');
  return nonces.slice(0, -1);
}

test('two simultaneous claims get the same holder, and the log names it once', async () => {
  const { ask, open, lines } = await witness();
  const ticket = await open();
  const [first, second] = await Promise.all([ask(claim(ticket, 'primary')), ask(claim(ticket, 'secondary'))]);
  expect(first?.granted).toMatch(/primary|secondary/);
  expect(second?.granted).toBe(first?.granted);
  expect(lines).toEqual([expect.stringContaining(`granted vm1 to its ${first?.granted ?? ''}`)]);
});

test("neither another cluster nor a restarted witness knows a cluster's ticket", async () => {
  const { ask, open } = await witness();
  const ticket = await open();
  expect(await ask(claim(ticket, 'secondary'), OTHER_KEY)).toBeNull();
  expect(await (await witness()).ask(claim(ticket, 'secondary'))).toBeNull();
  expect(await ask(claim(ticket, 'primary'))).toMatchObject({ granted: 'primary' });
});

test('the witness answers no invalid datagram, and logs only the first', async () => {
  const { endpoint, lines } = await witness();
  const valid = seal(KEY, ping('0'));
  const padded = (bytes: number) => sealText(KEY, JSON.stringify(ping('1')).padEnd(bytes - 40));
  const datagrams = [
    ...[
      Buffer.alloc(0),
      valid.subarray(0, 40),
      valid.subarray(0, -1),
      Buffer.concat([valid, Buffer.from(' ')]),
    ],
    ...[seal(newKey(), ping('0')), seal({ ...OTHER_KEY, id: KEY.id }, ping('0'))],
    ...['null', JSON.stringify({ ...ping('0'), v: 2 })].map((text) => sealText(KEY, text)),
    seal(KEY, { ...ping('0'), kind: 'reply', clock_ms: 0, ticket: null }),
    ...[padded(witnessLimits.datagram_bytes + 1), padded(witnessLimits.datagram_bytes)],
  ];
  expect(await answered(endpoint, datagrams)).toEqual([ping('1').nonce]);
  expect(lines).toEqual([expect.stringContaining(`ignored a datagram from ${LOOPBACK}`)]);
});

test('the witness answers a heartbeat once, and accepts fields of a later version', async () => {
  const { endpoint, open } = await witness();
  const beat = sealText(
    KEY,
    JSON.stringify({ ...ping('2'), ...claim(await open(), 'primary'), sequence: 1, later: 1 }),
  );
  expect(await answered(endpoint, [beat, beat])).toEqual([ping('2').nonce]);
});

test('the client repeats a request with a higher sequence, and ignores replies that are not its own', async () => {
  const { socket, endpoint } = await bound();
  const sequences: number[] = [];
  socket.on('message', (datagram, from) => {
    const request = unseal(witnessRequest, [KEY], datagram)?.message;
    if (request?.kind !== 'beat') return;
    const reply = { v: 1, kind: 'reply', nonce: request.nonce, clock_ms: 1, ticket: null } as const;
    const replies =
      sequences.push(request.sequence) === 1
        ? [datagram, seal(OTHER_KEY, reply), seal(KEY, { ...reply, nonce: ping('0').nonce })]
        : [seal(KEY, { ...reply, clock_ms: 2 })];
    for (const one of replies) socket.send(one, from.port, LOOPBACK);
  });
  const reply = await new WitnessClient().ask(endpoint, KEY, claim('0'.repeat(32), 'primary'));
  expect(reply?.clock_ms).toBe(2);
  expect(sequences[1]).toBeGreaterThan(sequences[0] ?? Infinity);
});

test('the client gives up on a silent witness', async () => {
  const { endpoint } = await bound();
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
  onTestFinished(() => void vi.useRealTimers());
  const answer = new WitnessClient().ping(endpoint, KEY);
  vi.advanceTimersByTime(witnessLimits.reply_ms);
  expect(await answer).toBe(false);
  expect(vi.getTimerCount()).toBe(0);
});
