import type { Socket } from 'node:dgram';
import { once } from 'node:events';
import { readdir } from 'node:fs/promises';
import { isIP } from 'node:net';
import { dirname, join } from 'node:path';
import pino, { type Logger } from 'pino';
import { AgentError, messageOf, quote, systemCodeOf } from '../common/error.js';
import { syncKeyPath } from '../config/sync-key.js';
import { readWitnessKey, witnessKeyPath, type WitnessKey } from '../witness/key.js';
import { WITNESS_PORT } from '../witness/protocol.js';
import { serveWitness, type WitnessOptions } from '../witness/server.js';

export interface WitnessArguments {
  readonly listen: string | undefined;
  readonly port: string | undefined;
  readonly keys: readonly string[];
}

/** The process gets this user and group ID plus its PID, as QEMU does. See native/preload/src/confine.rs. */
const FIRST_ID = 0x7000_0000;
/** The ID inside a user namespace that does not map that range. */
const NOBODY = 65_534;

/** `kemari witness`: serves until SIGTERM or SIGINT. */
export async function witness(given: WitnessArguments): Promise<number> {
  const stopped = Promise.race([once(process, 'SIGINT'), once(process, 'SIGTERM')]);
  const port = parsePort(given.port);
  if (given.listen !== undefined && isIP(given.listen) === 0)
    throw new AgentError(
      'unknown-command',
      `invalid --listen "${quote(given.listen)}": give an IP address of this host, without a port`,
    );
  const files = given.keys.length > 0 ? given.keys : await defaultKeyFiles(witnessKeyPath(syncKeyPath));
  const keys: WitnessKey[] = [];
  for (const file of files) keys.push(await readWitnessKey(file));
  const log = pino(
    { base: null, timestamp: pino.stdTimeFunctions.isoTime, formatters: { level: (level) => ({ level }) } },
    // A full disk must not end the witness, which would forget its tickets.
    pino.destination({ fd: 2, sync: true, maxLength: 65_536 }).on('error', () => undefined),
  );
  const socket = await listen(given.listen, { port, keys, log });
  dropPrivileges(log);
  const bound = socket.address();
  log.info(
    { port: bound.port, keys: Object.fromEntries(keys.map(({ id }, index) => [id, files[index]])) },
    `listening on ${bound.address}, UDP port ${bound.port}`,
  );
  await stopped;
  socket.close();
  log.info('stopped');
  return 0;
}

function parsePort(text: string | undefined): number {
  if (text === undefined) return WITNESS_PORT;
  if (/^\d{1,5}$/.test(text) && Number(text) <= 65_535) return Number(text);
  throw new AgentError('unknown-command', `invalid --port "${quote(text)}": give a number up to 65535`);
}

/** The main key and those in the adjacent directory witness.d. The main key is optional if that directory has a key. */
export async function defaultKeyFiles(main: string): Promise<string[]> {
  const keysIn = async (directory: string) => {
    const names = await readdir(directory).catch((error: unknown) => {
      if (systemCodeOf(error) === 'ENOENT') return [];
      const message = `failed to list ${directory} (${systemCodeOf(error) ?? messageOf(error)}): run this as root, or use --key`;
      throw new AgentError('missing-requirement', message, { cause: error });
    });
    return names.filter((name) => name.endsWith('.key')).map((name) => join(directory, name));
  };
  const others = (await keysIn(join(dirname(main), 'witness.d'))).sort();
  return others.length === 0 || (await keysIn(dirname(main))).includes(main) ? [main, ...others] : others;
}

/** Without an address, it listens on all of them. */
async function listen(
  address: string | undefined,
  options: Omit<WitnessOptions, 'address'>,
): Promise<Socket> {
  try {
    return await serveWitness({ ...options, address: address ?? '::' });
  } catch (error) {
    const code = systemCodeOf(error) ?? messageOf(error);
    // The kernel has no IPv6.
    if (address === undefined && code === 'EAFNOSUPPORT') return await listen('0.0.0.0', options);
    const remedy =
      code === 'EADDRINUSE'
        ? 'stop the program that uses it, or select another with --port'
        : code === 'EACCES'
          ? 'select a port above 1023 with --port'
          : 'give --listen an address of this host';
    const where = `${address === undefined ? '' : `${address}, `}UDP port ${options.port}`;
    throw new AgentError('unavailable', `failed to listen on ${where} (${code}): ${remedy}`, {
      cause: error,
    });
  }
}

/** Root is needed only to read the keys. Without it, the witness cannot open the sync key or a guest's files. */
function dropPrivileges(log: Logger): void {
  if (process.geteuid?.() !== 0) return;
  let failure: unknown;
  for (const id of [FIRST_ID + process.pid, NOBODY]) {
    try {
      process.setgroups?.([]);
      process.setgid?.(id);
      process.setuid?.(id);
      return;
    } catch (error) {
      failure = error;
    }
  }
  log.warn(
    `failed to give up root (${messageOf(failure)}): grant CAP_SETUID and CAP_SETGID, or use another user`,
  );
}
