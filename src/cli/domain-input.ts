import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { AgentError, messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import { decodeXml } from '../common/xml.js';
import { readConfigFile } from '../config/read-config.js';

export interface DomainInput {
  /** The name to use in messages. */
  readonly name: string;
  readonly text: string;
  /** A pipe can be read only once. */
  readonly isPipe: boolean;
}

async function readPipe(name: string, stream: AsyncIterable<Buffer>): Promise<DomainInput> {
  const failure = (why: string, cause?: unknown) => new AgentError('bad-config', `${name} ${why}`, { cause });
  let bytes = Buffer.alloc(0);
  try {
    for await (const chunk of stream) {
      bytes = Buffer.concat([bytes, chunk]);
      if (bytes.length > limits.config_bytes) break;
    }
  } catch (error) {
    throw failure(`cannot be read (${messageOf(error)}): name a file instead`, error);
  }
  if (bytes.length > limits.config_bytes)
    throw failure(`is too long: a domain XML has at most ${limits.config_bytes} bytes`);
  if (bytes.length === 0) throw failure('is empty: check the command that writes to the pipe');
  return { name, text: decodeXml(bytes), isPipe: true };
}

/**
 * Reads the domain XML of an operator command from a file, a pipe, or standard input (`-`).
 *
 * @throws AgentError bad-config if the input is unreadable or too large.
 */
export async function readDomainInput(file: string): Promise<DomainInput> {
  // Standard input may be a socket, which cannot be opened by its path.
  if (file === '-' || file === '/dev/stdin') return await readPipe('stdin', process.stdin);
  const found = await stat(file).catch(() => undefined);
  if (found?.isFIFO()) return await readPipe(file, createReadStream(file));
  return { name: file, text: await readConfigFile(file), isPipe: false };
}
