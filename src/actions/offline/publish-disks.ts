// Publishes the candidate, the forced boot and a replaced disk of a node on which the resource is stopped.
import { setTimeout as sleep } from 'node:timers/promises';
import { bounded } from '../../common/bounded.js';
import { limits } from '../../common/limits.js';
import { runRoot, type Environment, type ResourcePaths } from '../../common/paths.js';
import {
  inspectCandidate,
  localDisksOfDomain,
  withDigests,
  type Candidate,
  type LocalDisk,
} from '../../config/candidate.js';
import { readVm } from '../../config/read-config.js';
import { readParameters } from '../../pacemaker/parameters.js';
import type { DiskCopy } from '../../state/disk-copies.js';
import type { DurableState } from '../../state/durable-state.js';
import { hasCandidate } from '../../state/durable-transition.js';
import { readForcedBoot } from '../../state/forced-boot.js';
import { candidateAttribute, forcedBootAttribute } from '../../supervisor/boot/attributes.js';
import { lacksDigests, needsDigests } from '../../supervisor/boot/decide-first-start.js';
import { spawnBackground } from '../background-process.js';
import { findBackground } from '../background-record.js';
import { contextOf, wasStarted } from '../context.js';
import { nodeOf } from '../node.js';
import { publishReplaced } from './publish-replaced.js';

async function localDisks(env: Environment): Promise<LocalDisk[]> {
  const values = readParameters(env);
  const vm = await readVm(values.config, { qemu_commandline: values.allow_qemu_commandline });
  return localDisksOfDomain(vm, values);
}

/** Reads the guest's storage, so a stop must not call it. @throws AgentError if an update fails */
export async function publishDisks(
  paths: ResourcePaths,
  env: Environment,
  node: string,
  durable: DurableState,
  copies: readonly DiskCopy[],
): Promise<void> {
  const { resource } = paths;
  const record = await readForcedBoot(paths);
  if (record) await forcedBootAttribute.publish(resource, node, record);
  await publishReplaced(paths, env, node, copies);
  if (durable.generation > 0) return;
  // A node without the domain XML or the disks has no data to offer.
  const found: Candidate = hasCandidate(durable)
    ? await bounded('reading the disks', localDisks(env).then(inspectCandidate), limits.mounts_ms).catch(
        () => [],
      )
    : [];
  if (wasStarted(paths)) return;
  await candidateAttribute.publish(resource, node, found.length > 0 ? found : undefined);
  const pidFile = `${runRoot(env)}/.${resource}.comparing`;
  if (lacksDigests(found) && (await findBackground(pidFile)).length === 0)
    await spawnBackground('compare-disks', pidFile, env);
}

/** `kemari compare-disks`: adds the digests to the candidate of a node that gets no instance, such as a third node. */
export async function compareDisksCommand(env: Environment): Promise<number> {
  const { paths } = contextOf(env);
  const { resource } = paths;
  const started = new AbortController();
  setInterval(() => {
    if (wasStarted(paths)) started.abort();
  }, limits.tick_ms).unref();
  // The other nodes are probed at about the same time.
  await sleep(limits.peer_states_ms, undefined, { signal: started.signal });
  const [node, disks] = await Promise.all([nodeOf(env), localDisks(env)]);
  const own = await inspectCandidate(disks);
  const others = [...(await candidateAttribute.query(resource))].filter(([name]) => name !== node);
  if (!others.some(([, other]) => needsDigests(own, other))) return 0;
  const digested = await withDigests(disks, own, started.signal);
  if (!wasStarted(paths)) await candidateAttribute.publish(resource, node, digested);
  return 0;
}
