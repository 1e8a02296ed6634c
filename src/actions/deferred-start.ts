// Pacemaker promotes a replica only after all starts of the clone have finished. If a node failure makes it start an
// instance on a spare node, that start action returns at once. A background process starts the instance after the
// promotion. Meanwhile, monitors report the instance as running. If the process fails, the next monitor reports the
// instance as stopped, and Pacemaker repeats the start. Only a successful process removes its PID file.
//
// No constraint can put the promotion before the starts. The background process waits up to 10 s for the promotion,
// because the attributes of a starting instance would abort the transition.
import { existsSync } from 'node:fs';
import { rm, writeFile } from 'node:fs/promises';
import { monotonic } from '../common/clock.js';
import { AgentError } from '../common/error.js';
import type { ResourcePaths } from '../common/paths.js';
import { awaitExit, killAndWait } from '../common/process-identity.js';
import { findBackground } from './background-record.js';

/** @throws AgentError timeout: the deferred start is still in progress at the deadline */
export async function awaitDeferredStart(paths: ResourcePaths, deadline: number): Promise<void> {
  const running = await awaitExit(await findBackground(paths.deferred_start), deadline - monotonic());
  if (running.length > 0)
    throw new AgentError('timeout', `${paths.resource} is still starting on this node: try again later`);
}

/**
 * Waits for an earlier deferred start and removes its PID file.
 * @returns true if it did not succeed. The caller must then start the instance itself, so that Pacemaker gets the error.
 */
export async function settleDeferredStart(paths: ResourcePaths, deadline: number): Promise<boolean> {
  await awaitDeferredStart(paths, deadline);
  const hasFailed = existsSync(paths.deferred_start);
  await rm(paths.deferred_start, { force: true });
  return hasFailed;
}

/** Kills the background process. If it is blocked in the kernel, the pending signal still keeps it from starting anything. */
export async function cancelDeferredStart(paths: ResourcePaths): Promise<void> {
  const survivors = await killAndWait(await findBackground(paths.deferred_start));
  // A monitor must not report a survivor as a running instance.
  if (survivors.length > 0) await writeFile(paths.deferred_start, '');
}
