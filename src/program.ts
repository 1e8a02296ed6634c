import type { MonitorHandlers } from './actions/monitor/index.js';
import { reportErrors } from './cli/report-errors.js';
import { commands } from './cli/commands.js';
import type { Command } from './cli/commands/command.js';
import { unknownCommand } from './cli/unknown-command.js';
import type { Environment } from './common/paths.js';
import { overlongReason } from './pacemaker/exit-reason.js';

/**
 * The interface of the full program. Each bundle has its own copy of every class, so only plain data may pass between
 * them.
 */
export interface Program extends MonitorHandlers {
  /** Runs a command, reports any error, and returns the exit code. */
  run(argv: readonly string[], env: Environment): Promise<number>;
  /** Publishes the whole text of a long exit reason. The default is the reason that the full program has written. */
  publishReason(argv: readonly string[], env: Environment, reason: string | undefined): Promise<void>;
  /** Loads the actions that a failover waits for. The build calls this before it creates the code cache. */
  loadFailoverActions(): Promise<unknown>;
}

/** Only operator commands and help load the argument parser. */
async function run(argv: readonly string[], env: Environment): Promise<number> {
  const [name, ...rest] = argv;
  if (name === 'help') return await run([...rest, '--help'], env);
  const command = commands.find((one) => one.name === name);
  if (command && command.kind !== 'operator' && !rest.includes('--help')) {
    return await command.run(env, { arguments: rest, switches: new Set(), options: new Map() });
  }
  if (!command && name !== undefined && !name.startsWith('-')) {
    throw unknownCommand(name, commands);
  }
  const { runByYargs } = await import('./cli/parse-arguments.js');
  return await runByYargs(argv, env);
}

function commandOf(argv: readonly string[]): Command | undefined {
  const name = argv.find((word) => !word.startsWith('-'));
  return commands.find((one) => one.name === name);
}

export const program: Program = {
  run: (argv, env) => {
    const kind = env['OCF_RESOURCE_INSTANCE'] === undefined ? 'operator' : 'action';
    return reportErrors(() => run(argv, env), commandOf(argv) ?? { kind });
  },
  publishReason: async (argv, env, reason = overlongReason()) => {
    if (reason === undefined || commandOf(argv)?.kind !== 'action') return;
    await (await import('./pacemaker/publish-reason.js')).publishReason(reason, env);
  },
  loadFailoverActions: () => Promise.all([import('./actions/start.js'), import('./actions/promote.js')]),
  monitorFallback: (env, why) =>
    reportErrors(async () => (await import('./actions/monitor/fallback.js')).monitorFallback(env, why)),
  spawnRestart: async (env) => (await import('./actions/restart-instance.js')).spawnRestart(env),
  demoteInMonitor: async (env) => (await import('./actions/demote.js')).demoteInMonitor(env),
  monitorDeep: (env) =>
    reportErrors(async () => (await import('./actions/monitor/deep.js')).monitorDeep(env)),
  monitorUnstarted: (env) =>
    reportErrors(async () => (await import('./actions/monitor/fallback.js')).monitorUnstarted(env)),
};
