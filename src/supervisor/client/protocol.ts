import * as v from 'valibot';
import { limits } from '../../common/limits.js';

/** Version 1 of the requests that actions send on supervisor.sock. */
const timeout = v.pipe(v.number(), v.integer(), v.minValue(1));
const shutdown = {
  shutdown_ms: v.pipe(v.number(), v.integer(), v.minValue(0)),
  shutdown_mode: v.optional(v.picklist(['acpi', 'agent'])),
};
const envelope = { v: v.literal(1), id: v.pipe(v.number(), v.integer()) };

export const supervisorRequest = v.variant('command', [
  /** Does not query the engine, which distinguishes a hung supervisor from a hung engine. */
  v.strictObject({ ...envelope, command: v.literal('ping') }),
  /** `probe`: Pacemaker may have restarted and lost this node's attributes. */
  v.strictObject({ ...envelope, command: v.literal('status'), probe: v.optional(v.boolean()) }),
  v.strictObject({ ...envelope, command: v.literal('promote'), timeout_ms: timeout }),
  /** `shutdown_ms`: the graceful shutdown timeout for an unhealthy guest. Returns whether the demote is `postponed`. */
  v.strictObject({
    ...envelope,
    command: v.literal('demote'),
    timeout_ms: timeout,
    ...shutdown,
  }),
  /** Adopts the generation in forced-boot.json. */
  v.strictObject({ ...envelope, command: v.literal('force-boot') }),
  /** Gives up the witness's ticket without the peer's consent. Returns `was_bound`. */
  v.strictObject({ ...envelope, command: v.literal('disarm'), force: v.boolean() }),
  /** Discards a replica that cannot get the witness's grant. */
  v.strictObject({ ...envelope, command: v.literal('discard-replica') }),
  /** Clears the report of differing RAM, and returns its `pages`. */
  v.strictObject({ ...envelope, command: v.literal('clear-mismatches') }),
  /** Returns the fencing evidence and the next step. */
  v.strictObject({ ...envelope, command: v.literal('fencing') }),
  /** Freezes the guest's file systems for a limited time and returns their `count`. */
  v.strictObject({ ...envelope, command: v.literal('freeze') }),
  /** Thaws them. `was_frozen` is false if the time had expired. */
  v.strictObject({ ...envelope, command: v.literal('thaw') }),
  /** Adds a completed backup to the history. */
  v.strictObject({ ...envelope, command: v.literal('record-backup'), cause: v.string() }),
  /** Queries QEMU's run state. */
  v.strictObject({ ...envelope, command: v.literal('check'), timeout_ms: timeout }),
  /** Reports why a health check failed, or null if it passed. A demote discards all copies of an unhealthy guest. */
  v.strictObject({
    ...envelope,
    command: v.literal('health'),
    sick: v.nullable(v.pipe(v.string(), v.maxLength(limits.health_message_characters))),
  }),
  /** Sets the host health warning. Null clears it. */
  v.strictObject({
    ...envelope,
    command: v.literal('host'),
    trouble: v.nullable(v.pipe(v.string(), v.maxLength(limits.health_message_characters))),
  }),
  /** Suspends protect=false for a limited time, because the guest is about to leave this node. */
  v.strictObject({ ...envelope, command: v.literal('want-replica') }),
  /** Applies the recorded parameters. Returns a `rejection` if a value is not in effect. */
  v.strictObject({ ...envelope, command: v.literal('apply-parameters') }),
  /** `shutdown_ms`: the graceful shutdown timeout for a running or resumable guest. */
  v.strictObject({
    ...envelope,
    command: v.literal('stop'),
    ...shutdown,
  }),
]);
export type SupervisorRequest = v.InferOutput<typeof supervisorRequest>;
