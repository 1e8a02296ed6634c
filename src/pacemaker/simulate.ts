// What Pacemaker would do now. crm_simulate runs the scheduler's own code on the local copy of the CIB.
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import { attributeName } from '../common/node-attributes.js';
import { descendants, type Element } from '../common/xml.js';
import { isYes, parseCib } from './cib.js';
import { readClusterStatus, type ClusterStatus, type InstanceStatus } from './cluster-status.js';
import { parseScore } from './resource-settings.js';
import { sharedQuery } from './shared-query.js';
import { isSiteStopped } from './site-stop.js';
import { nodeQuery, tool } from './tools.js';
import { readGraph, type TransitionGraph } from './transition-graph.js';

export interface Simulation extends TransitionGraph {
  /** The cluster after the transition. */
  readonly outcome: ClusterStatus;
  /** The nodes that have an instance of the resource after the transition. */
  nodesOf(resource: string): string[];
  /** See `site-stop.ts`. */
  isSiteStopped(): boolean;
}

type CibInput = { readonly file: string } | { readonly text: string };

/**
 * The only caller of crm_simulate. Its files are in RAM, because it would otherwise flush a copy of the CIB to a disk
 * that may be busy.
 * @param assumed an action that the scheduler should take for successful, as `RESOURCE_ACTION_0@NODE`
 * @param input a CIB to use instead of the cluster's
 * @throws AgentError if the cluster does not answer
 */
async function runScheduler(mode: readonly string[], timeout_ms: number, assumed?: string, input?: CibInput) {
  const directory = await mkdtemp('/dev/shm/kemari-scheduler-');
  const each_ms = Math.ceil(assumed === undefined ? timeout_ms : timeout_ms / 2);
  const run = (...args: string[]) =>
    tool('crm_simulate', [...args, '--save-output', `${directory}/cib`], limits.cib_bytes, each_ms);
  const file = input && ('file' in input ? input.file : `${directory}/given`);
  let source = file === undefined ? '--live-check' : `--xml-file=${file}`;
  try {
    if (input && 'text' in input) await writeFile(`${directory}/given`, input.text);
    // Pacemaker 3.0 drops all XML output that follows an injection, so the injection gets a run of its own.
    if (assumed !== undefined) {
      await run(source, '--quiet', '--op-inject', `${assumed}=0`, '--save-input', `${directory}/input`);
      source = `--xml-file=${directory}/input`;
    }
    const text = await run(source, ...mode, '--output-as=xml', '--save-graph', `${directory}/graph`);
    const output = parseCib(text, 'crm_simulate');
    const graph = await readFile(`${directory}/graph`, 'utf8');
    const cib = await readFile(`${directory}/cib`, 'utf8');
    const [, quorum] = /have-quorum="(\w+)"/.exec(cib) ?? [];
    return { output, graph, cib, quorate: isYes(quorum) };
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

const isInstance = (id: string | undefined, resource: string) => id?.replace(/:\d+$/, '') === resource;

const parseGraph = (text: string): TransitionGraph => readGraph(parseCib(text, 'crm_simulate'));

/** The next transition. This is faster than `simulate`, and the VMs of a node share it. */
export async function nextTransition(
  timeout_ms: number = limits.whole_cib_ms,
  assumed?: string,
): Promise<TransitionGraph> {
  const run = async (remaining_ms: number): Promise<string> =>
    (await runScheduler(['--run', '--quiet'], remaining_ms, assumed)).graph;
  return parseGraph(await sharedQuery({ command: ['crm_simulate', assumed ?? ''], timeout_ms, run }));
}

/** The next transition after an edit of the CIB's text. */
export async function transitionAfter(
  edit: (cib: string) => string,
  timeout_ms: number = limits.whole_cib_ms,
): Promise<TransitionGraph> {
  const text = edit(await nodeQuery('cibadmin', ['--query'], timeout_ms));
  return parseGraph((await runScheduler(['--run', '--quiet'], timeout_ms, undefined, { text })).graph);
}

/** Edits the text, because parsing and serializing a large CIB would take longer than the scheduler does. Pure. */
export function withBannedScore(cib: string, resource: string, node: string): string {
  const isScore = (pair: string): boolean => pair.includes(` name="${attributeName('score', resource)}"`);
  const ban = (pair: string): string =>
    isScore(pair) ? pair.replace(/ value="[^"]*"/, ' value="-INFINITY"') : pair;
  const isOfNode = (part: string): boolean => part.slice(0, part.indexOf('>')).includes(` uname="${node}"`);
  return cib
    .split(/(?=<node_state )/)
    .map((part) => (isOfNode(part) ? part.replace(/<nvpair [^>]*>/g, ban) : part))
    .join('');
}

function outcomeOf(output: Element): ClusterStatus {
  const outcome = readClusterStatus({ ...output, children: descendants(output, 'revised_cluster_status') });
  if (outcome.nodes.length === 0) throw new AgentError('protocol', 'crm_simulate has reported no result');
  return outcome;
}

/** The instances after the next transition of this CIB, without their instance numbers. See `what-if/ask.ts`. */
export async function placementIn(text: string, timeout_ms: number): Promise<InstanceStatus[]> {
  const { output } = await runScheduler(['--simulate'], timeout_ms, undefined, { text });
  return outcomeOf(output).instances.map((one) => ({ ...one, resource: one.resource.replace(/:\d+$/, '') }));
}

/** The next transition and its result. */
export async function simulate(timeout_ms: number, assumed?: string, file?: string): Promise<Simulation> {
  const input = file === undefined ? undefined : { file };
  const { output, graph, cib, quorate } = await runScheduler(['--simulate'], timeout_ms, assumed, input);
  const outcome = outcomeOf(output);
  return {
    ...parseGraph(graph),
    outcome: { ...outcome, quorate },
    isSiteStopped: () => isSiteStopped(parseCib(cib, 'crm_simulate')),
    nodesOf: (resource) =>
      outcome.instances.filter((one) => isInstance(one.resource, resource)).map(({ node }) => node),
  };
}

/** The final promotion score on each node that has an instance. The scheduler never promotes a node with a negative one. */
export async function promotionScores(resource: string): Promise<ReadonlyMap<string, number>> {
  const { output } = await runScheduler(['--show-scores'], limits.whole_cib_ms);
  const scores = new Map<string, number>();
  for (const { attributes } of descendants(output, 'promotion_score')) {
    const node = attributes.get('node');
    if (node !== undefined && isInstance(attributes.get('id'), resource))
      scores.set(node, parseScore(attributes.get('score')));
  }
  return scores;
}
