import { once } from 'node:events';
import { execa } from 'execa';
import { bounded } from '../../common/bounded.js';
import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { Environment } from '../../common/paths.js';
import { scriptName, type ScriptParameter } from '../../config/scripts.js';
import { watchForStall } from './stall-watch.js';

/**
 * The result of the scripts. `error` means that a script could not run, and `stalled` that it failed or timed out during
 * a stall of this host. The message includes the truncated output.
 */
export type ScriptResult =
  | { readonly outcome: 'passed' }
  | { readonly outcome: 'failed' | 'error' | 'stalled'; readonly message: string }
  | { readonly outcome: 'timeout'; readonly message: string; readonly allowed_ms: number };

/** Exit codes of timeout(1) and the shell for a program that is missing or cannot be executed. */
const NOT_RUN: readonly number[] = [125, 126, 127];

/**
 * Runs the scripts in sequence until one fails, as ocf:heartbeat:VirtualDomain does. Each runs without a shell and with
 * the action's environment. At the deadline, its process group is killed.
 */
export async function runScripts(
  parameter: ScriptParameter,
  scripts: readonly string[],
  env: Environment,
  deadline: number,
): Promise<ScriptResult> {
  const endWatch = watchForStall();
  let result: ScriptResult = { outcome: 'passed' };
  for (const script of scripts) {
    result = await run(script, scriptName(parameter, script), env, Math.max(deadline - monotonic(), 1));
    if (result.outcome !== 'passed') break;
  }
  return endWatch() && (result.outcome === 'failed' || result.outcome === 'timeout')
    ? { outcome: 'stalled', message: `inconclusive, because this host stalled: ${result.message}` }
    : result;
}

function killGroup(leader: number): void {
  try {
    process.kill(-leader, 'SIGKILL');
  } catch {
    // No member is left.
  }
}

async function run(script: string, name: string, env: Environment, boundMs: number): Promise<ScriptResult> {
  const seconds = boundMs / 1000;
  const began = monotonic();
  // timeout(1) creates a process group and kills all its members.
  const child = execa('timeout', ['--signal=KILL', String(seconds), script], {
    env,
    extendEnv: false,
    reject: false,
    stdin: 'ignore',
    all: true,
    buffer: false,
  });
  let output = '';
  child.all.setEncoding('utf8').on('data', (chunk: string) => {
    if (output.length < limits.script_output_bytes)
      output += chunk.slice(0, limits.script_output_bytes - output.length);
  });
  if (child.pid === undefined)
    return { outcome: 'error', message: `timeout(1) cannot be run: ${messageOf((await child).cause)}` };
  const { pid } = child;
  await bounded(name, once(child, 'exit'), boundMs + limits.script_end_ms).catch(() => undefined);
  // A process that the script has left behind may keep the pipe open.
  await bounded(name, child, limits.script_output_ms).catch(() => {
    killGroup(pid);
  });
  if (child.exitCode === 0) return { outcome: 'passed' };
  const text = output.replaceAll(/\s+/g, ' ').trim();
  const detail = text === '' ? '' : `: ${text}`;
  if (child.exitCode !== null)
    return NOT_RUN.includes(child.exitCode)
      ? { outcome: 'error', message: `${name} cannot be run${detail}` }
      : { outcome: 'failed', message: `${name} failed (exit ${child.exitCode})${detail}` };
  // timeout(1) dies from the same signal as the script. A signal before the deadline is not a timeout.
  if (child.signalCode !== null && monotonic() - began < boundMs - limits.script_end_ms)
    return { outcome: 'error', message: `${name} was killed by ${child.signalCode}${detail}` };
  return {
    outcome: 'timeout',
    message: `${name} timed out after ${Math.round(seconds)} s${detail}`,
    allowed_ms: boundMs,
  };
}
