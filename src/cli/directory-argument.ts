// The directory of a backup, as the user has typed it.
import { resolve } from 'node:path';
import { AgentError, quote } from '../common/error.js';

export function absolute(directory: string): string {
  if (directory.trim() === '') throw new AgentError('refused', `invalid directory "${quote(directory)}"`);
  return resolve(directory);
}
