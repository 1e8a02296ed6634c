// `kemari relay-drill`: the part of a drill that runs on each involved node. It exits at the end of its input.
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import * as v from 'valibot';
import { monotonic } from '../../common/clock.js';
import { AgentError, messageOf, quote } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { parseLine } from '../../common/message.js';
import { pathsOf, type Environment, type ResourcePaths } from '../../common/paths.js';
import { isAlive, killAndWait } from '../../common/process-identity.js';
import { writeAll } from '../../common/write-all.js';
import { requireRoot } from '../../disks/configured-vm.js';
import { EngineClient, withEngine } from '../../engine/client.js';
import { sampleScrub, type ScrubSample } from '../../engine/scrub-pass.js';
import { readProcessRecord } from '../../state/process-record.js';
import { advance, beginWatch, isOver, isPairedWith, type Observation } from './observation.js';
import { Ping } from './ping.js';
import { relayRequest, type RelayReply } from './protocol.js';

type Observations = Map<string, Observation>;

interface Session {
  readonly observations: Observations;
  ping?: Ping;
  scrub?: ScrubSample;
}

export async function relayDrill(env: Environment): Promise<number> {
  requireRoot('relay-drill');
  const session: Session = { observations: new Map() };
  try {
    for await (const line of createInterface({ input: process.stdin })) {
      const reply: RelayReply = await perform(line, session, env).then(
        () => ({
          ok: Object.fromEntries(session.observations),
          ping: session.ping?.state,
          scrub: session.scrub,
        }),
        (error: unknown) => ({ error: messageOf(error) }),
      );
      writeAll(1, `${JSON.stringify(reply)}\n`);
    }
  } finally {
    session.ping?.stop();
  }
  return 0;
}

async function perform(line: string, session: Session, env: Environment): Promise<void> {
  const { success, output: request } = v.safeParse(relayRequest, parseLine(line));
  if (!success)
    throw new AgentError('protocol', `unknown request ${quote(line)}: install the same release on all nodes`);
  if (request.command === 'watch')
    await watch(pathsOf(request.resource, env), request.peer, session.observations);
  if (request.command === 'kill') await kill(pathsOf(request.resource, env), request.peer);
  if (request.command === 'scrub')
    session.scrub = await sampleScrub(
      pathsOf(request.resource, env).engine_socket,
      request.start ? 0 : undefined,
    );
  if (request.command === 'ping') (session.ping ??= new Ping(request.address)).forgetGaps();
}

function notPaired({ resource }: ResourcePaths, peer: string): AgentError {
  return new AgentError(
    'refused',
    `${resource} is no longer protected with ${peer}: run kemari status ${resource} --wait`,
  );
}

/** Returns after the first sample, and goes on sampling in the background. */
async function watch(paths: ResourcePaths, peer: string, observations: Observations): Promise<void> {
  const engine = await EngineClient.open(paths.engine_socket);
  let seen = beginWatch(await engine.status(), monotonic());
  if (!isPairedWith(seen.first, peer)) {
    engine.close();
    throw notPaired(paths, peer);
  }
  const publish = ({ gap_ms, unprotected_ms, loss }: Observation) =>
    observations.set(paths.resource, { gap_ms, unprotected_ms, loss });
  const follow = async () => {
    for (publish(seen); !isOver(seen); publish(seen)) {
      await sleep(limits.poll_ms);
      seen = await engine.status().then(
        (status) => advance(seen, status, monotonic()),
        (error: unknown) => ({ ...seen, loss: `the surviving engine failed: ${messageOf(error)}` }),
      );
    }
    engine.close();
  };
  void follow();
}

async function kill(paths: ResourcePaths, peer: string): Promise<void> {
  const { engine, qemu } = await readProcessRecord(paths);
  const status = await withEngine(paths.engine_socket, (client) => client.status());
  if (status.role !== 'primary' || !isPairedWith(status, peer)) throw notPaired(paths, peer);
  if (!engine || !isAlive(engine))
    throw new AgentError('refused', `${paths.processes} does not name the engine: use --fence`);
  // The engine comes first, so that it cannot react to the end of QEMU. The supervisor deals with any survivor.
  await killAndWait(qemu ? [engine, qemu] : [engine], 0);
}
