// Runs the load generators, wrk and redis-benchmark, and parses their output.
import * as v from 'valibot';
import type { Settings } from './settings.js';
import type { Testbed } from './testbed/testbed.js';

export const ECHO_PORT = 7;
export const SERVICE_PORT = 7000;
/** Added to the load duration, because a guest on a busy host may respond late. */
const TOOL_MARGIN_MS = 60_000;

/** The number of concurrent requests. */
export interface Concurrency {
  readonly connections: number;
  /** The pipeline depth per connection, if the protocol supports pipelining. */
  readonly outstanding: number;
}

/** Models a few synchronous clients. */
export const NARROW: Concurrency = { connections: 16, outstanding: 1 };

const requestReport = v.object({
  answers: v.number(),
  seconds: v.number(),
  p50_us: v.number(),
  p99_us: v.number(),
  max_us: v.number(),
});
const moved = v.object({ bytes: v.number(), seconds: v.number() });
const commandReply = v.object({ at_us: v.number(), number: v.number() });

export interface RequestStats {
  readonly per_second: number;
  readonly p50_us: number;
  readonly p99_us: number;
  readonly max_us: number;
}

export interface RequestOptions {
  readonly address: string;
  readonly port: number;
  readonly connections: number;
  readonly request: string;
  /** The mean pause of a client between a reply and its next request. */
  readonly think_us?: number;
}

/** Measures request rate and latency with one outstanding request per connection. */
export async function measureRequests(
  testbed: Testbed,
  settings: Settings,
  options: RequestOptions,
): Promise<RequestStats> {
  const { address, port, connections, request, think_us = 0 } = options;
  const times = [settings.warm_up_ms, settings.measured_ms];
  const [found] = await testbed.load('ask', [address, port, connections, ...times, request, think_us]);
  const { answers, seconds, p50_us, p99_us, max_us } = v.parse(requestReport, found);
  return { per_second: answers / seconds, p50_us, p99_us, max_us };
}

/** Returns the total throughput in MB/s. */
export async function bulk(
  testbed: Testbed,
  settings: Settings,
  address: string,
  way: 'send' | 'receive',
  connections = 1,
): Promise<number> {
  const times = [settings.warm_up_ms, settings.measured_ms];
  const [found] = await testbed.load('bulk', [address, way, ...times, connections]);
  return parseBulk(found);
}

/** Returns the throughput in MB/s from the report of the `bulk` program. */
export function parseBulk(report: unknown): number {
  const { bytes, seconds } = v.parse(moved, report);
  return bytes / seconds / 1e6;
}

/** Sends commands to the guest's service. Returns each reply's trailing number and arrival time. */
export async function sendCommands(
  testbed: Testbed,
  address: string,
  lines: readonly string[],
): Promise<readonly { readonly at_us: number; readonly number: number }[]> {
  return v.parse(v.array(commandReply), await testbed.load('tell', [address, ...lines]));
}

/** Returns the iterations per second of a CPU-bound guest process, timed by the host's clock. */
export async function compute(testbed: Testbed, settings: Settings, address: string): Promise<number> {
  const { warm_up_ms, measured_ms } = settings;
  const lines = ['burn 1', `sleep:${warm_up_ms}`, 'burn 1', `sleep:${measured_ms}`, 'burn 1', 'burn 0'];
  const [, from, to] = await sendCommands(testbed, address, lines);
  if (!from || !to) throw new Error('the guest did not report its iteration count');
  return ((to.number - from.number) / (to.at_us - from.at_us)) * 1e6;
}

/** Requests per second as wrk counts them. */
export function parseWrk(output: string): number {
  const failed = /Non-2xx or 3xx responses: \d+|Socket errors: .*/.exec(output)?.[0];
  if (failed !== undefined) throw new Error(`wrk: ${failed}`);
  const rate = /^Requests\/sec:\s+([\d.]+)$/m.exec(output)?.[1];
  if (rate === undefined) throw new Error(`no request rate in the wrk output: ${output}`);
  return Number(rate);
}

export async function http(
  testbed: Testbed,
  settings: Settings,
  address: string,
  { connections }: Concurrency = NARROW,
): Promise<number> {
  const url = `http://${address}/`;
  const run = (ms: number): Promise<string> => {
    // wrk accepts only whole seconds.
    const seconds = Math.max(1, Math.round(ms / 1000));
    // Simultaneous connects can lose SYNs, which TCP retransmits after 1, 3 and 7 seconds.
    const timing = ['--timeout=20s', `--duration=${seconds}s`];
    const command = ['wrk', '--threads=1', `--connections=${connections}`, ...timing, url];
    return testbed.client.run(command, { timeout_ms: ms + TOOL_MARGIN_MS });
  };
  await run(settings.warm_up_ms);
  return parseWrk(await run(settings.measured_ms));
}

/** Requests per second of each kind as redis-benchmark counts them. */
export function parseRedis(output: string): ReadonlyMap<string, number> {
  const rates = new Map<string, number>();
  for (const match of output.matchAll(/^"(SET|GET)","([\d.]+)"/gm))
    rates.set(match[1] ?? '', Number(match[2]));
  if (rates.size !== 2)
    throw new Error(`no request rate for SET or GET in the redis-benchmark output: ${output}`);
  return rates;
}

/** Sends `requests` requests of each kind and returns their rates. */
export async function redisRequests(
  testbed: Testbed,
  address: string,
  requests: number,
  { connections, outstanding }: Concurrency = NARROW,
  timeout_ms = 4 * TOOL_MARGIN_MS,
): Promise<ReadonlyMap<string, number>> {
  const concurrency = ['-c', connections, '-P', outstanding, '-n', requests].map(String);
  const command = ['redis-benchmark', '-h', address, '-t', 'set,get', '-d', '64', ...concurrency, '--csv'];
  return parseRedis(await testbed.client.run(command, { timeout_ms }));
}

export async function redis(
  testbed: Testbed,
  settings: Settings,
  address: string,
  concurrency: Concurrency = NARROW,
): Promise<ReadonlyMap<string, number>> {
  await redisRequests(testbed, address, Math.ceil(settings.redis_requests / 10), concurrency);
  return redisRequests(testbed, address, settings.redis_requests, concurrency);
}
