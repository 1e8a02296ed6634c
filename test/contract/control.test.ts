import { readFile } from 'node:fs/promises';
import * as v from 'valibot';
import { describe, expect, test } from 'vitest';
import {
  configureReply,
  demoteReply,
  emptyReply,
  engineEvent,
  engineRequest,
  nothingChangedCodes,
  promoteReply,
  replyEnvelope,
  statusReply,
} from '../../src/engine/messages.js';
import { RELEASES, lostFields, released } from '../fixtures/released.js';

const engineErrorCodes = [...nothingChangedCodes, 'timeout', 'guest-broken', 'engine-failed'] as const;

/** The body of any reply: a command result or an error with a known code. */
const body = v.union([
  v.object({ ok: v.union([statusReply, promoteReply, demoteReply, configureReply, emptyReply]) }),
  v.object({ error: v.object({ code: v.picklist(engineErrorCodes), message: v.string() }) }),
]);
const engineReply = v.pipe(
  replyEnvelope,
  v.transform((reply) => ({ ...reply, ...v.parse(body, reply) })),
);

const files = [
  ['requests.json', engineRequest],
  ['replies.json', engineReply],
  ['events.json', engineEvent],
] as const;

/** The command, event or error code of a message. Undefined for a successful reply. */
const kindOf = ({ command, event, error }: Record<string, unknown>) =>
  command ?? event ?? (error as { code: string } | undefined)?.code;

describe.each(files)('golden samples of control/%s', async (name, schema) => {
  const samples = JSON.parse(await readFile(new URL(`control/${name}`, import.meta.url), 'utf8')) as Record<
    string,
    unknown
  >[];

  test.each(samples.map((sample) => [JSON.stringify(sample).slice(0, 60), sample]))(
    '%s round-trips',
    (_, sample) => {
      expect(v.parse(schema, sample)).toEqual(sample);
    },
  );

  test.each(samples.map((sample) => [JSON.stringify(sample).slice(0, 60), sample]))(
    '%s of another version is refused',
    (_, sample) => {
      expect(v.safeParse(schema, { ...sample, v: 2 }).success).toBe(false);
      expect(v.safeParse(schema, { ...sample, v: undefined }).success).toBe(false);
    },
  );

  // The engine's tests read the current samples, so this also covers the engine.
  test.for(RELEASES)(
    'each message of release %s is accepted, and a current sample has its fields',
    (release) => {
      const messages = JSON.parse(released(release, `control/${name}`)) as Record<string, unknown>[];
      expect(messages).not.toEqual([]);
      for (const message of messages) {
        expect(v.parse(schema, message)).toMatchObject(message);
        const successors = samples.filter((sample) => kindOf(sample) === kindOf(message));
        expect(
          successors.map((sample) => lostFields(message, sample)),
          JSON.stringify(message),
        ).toContainEqual([]);
      }
    },
  );
});

test('a request with an unknown field is refused', () => {
  expect(v.safeParse(engineRequest, { v: 1, id: 1, command: 'status', verbose: true }).success).toBe(false);
});

test('the generation must be a positive integer', () => {
  const order = { v: 1, id: 1, command: 'promote', mode: 'hot' };
  for (const generation of [0, -1, 1.5, '2', null]) {
    expect(v.safeParse(engineRequest, { ...order, generation }).success).toBe(false);
  }
});
