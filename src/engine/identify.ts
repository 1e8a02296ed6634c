import { execa } from 'execa';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';

/**
 * The inode or WWID by which the engine recognizes an image or a device.
 * @returns undefined if `path` cannot be inspected
 * @throws AgentError missing-requirement
 */
export async function identifyStorage(engine: string, path: string): Promise<string | undefined> {
  const result = await execa(engine, ['identify', '--', path], { reject: false, timeout: limits.action_ms });
  if (result.exitCode === 0) return result.stdout;
  if (result.exitCode === 1) return undefined;
  throw new AgentError('missing-requirement', `failed to identify ${path}: ${String(result.shortMessage)}`);
}
