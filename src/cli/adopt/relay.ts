// `kemari relay-survey`: reports on this node to `kemari adopt` or `kemari release`. It changes nothing.
import { createInterface } from 'node:readline';
import * as v from 'valibot';
import { AgentError, messageOf } from '../../common/error.js';
import { parseLine } from '../../common/message.js';
import { pathsOf, type Environment } from '../../common/paths.js';
import { writeAll } from '../../common/write-all.js';
import { requireRoot } from '../../disks/configured-vm.js';
import { isActiveHere } from '../../disks/node-states.js';
import { DurableStore } from '../../state/durable-state.js';
import { surveyRequest, type NodeReport } from './report.js';
import { surveyCopies } from './survey-copies.js';
import { surveyHost } from './survey-host.js';
import { readDomainState } from './virsh.js';

export async function relaySurvey(env: Environment): Promise<number> {
  requireRoot('relay-survey');
  for await (const line of createInterface({ input: process.stdin })) {
    const reply = await survey(line, env).catch((error: unknown) => ({ error: messageOf(error) }));
    writeAll(1, `${JSON.stringify(reply)}\n`);
  }
  return 0;
}

async function survey(line: string, env: Environment): Promise<NodeReport> {
  const { success, output: request } = v.safeParse(surveyRequest, parseLine(line));
  if (!success) throw new AgentError('protocol', 'unknown request: install the same release on all nodes');
  const { node, resource, domain, candidate } = request;
  const paths = pathsOf(resource, env);
  // The state is final only if no process was active before it was read.
  const is_active = await isActiveHere({ paths });
  const [libvirt, durable, details] = await Promise.all([
    readDomainState(domain),
    new DurableStore(paths).load(),
    candidate
      ? surveyHost(node, resource, candidate, env).then((host) => ({ host }))
      : surveyCopies(paths).then((copies) => ({ copies })),
  ]);
  return { libvirt, is_active, durable: durable ?? null, ...details };
}
