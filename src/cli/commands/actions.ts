import type { Command } from './command.js';

/** The OCF actions, which Pacemaker runs. */
export const actionCommands: readonly Command[] = [
  {
    name: 'monitor',
    summary: 'Report the state of the resource on this node (OCF action)',
    kind: 'action',
    run: async (env) => {
      const [{ monitor }, fallback, deep, { spawnRestart }, { demoteInMonitor }] = await Promise.all([
        import('../../actions/monitor/index.js'),
        import('../../actions/monitor/fallback.js'),
        import('../../actions/monitor/deep.js'),
        import('../../actions/restart-instance.js'),
        import('../../actions/demote.js'),
      ]);
      return await monitor(env, () =>
        Promise.resolve({ ...fallback, ...deep, spawnRestart, demoteInMonitor }),
      );
    },
  },
  {
    name: 'start',
    summary: 'Start the resource as a secondary (OCF action)',
    kind: 'action',
    run: async (env) => (await import('../../actions/start.js')).start(env),
  },
  {
    name: 'stop',
    summary: 'Stop all processes of the resource on this node (OCF action)',
    kind: 'action',
    run: async (env) => (await import('../../actions/stop.js')).stop(env),
  },
  {
    name: 'promote',
    summary: 'Run the guest on this node (OCF action)',
    kind: 'action',
    run: async (env) => (await import('../../actions/promote.js')).promote(env),
  },
  {
    name: 'demote',
    summary: 'Pause the guest for a switchover, or shut it down (OCF action)',
    kind: 'action',
    run: async (env) => (await import('../../actions/demote.js')).demote(env),
  },
  {
    name: 'reload-agent',
    summary: 'Apply changed parameters without stopping the guest (OCF action)',
    kind: 'action',
    run: async (env) => (await import('../../actions/reload-agent.js')).reloadAgent(env),
  },
  {
    name: 'notify',
    summary: 'Log a clone notification; always succeeds (OCF action)',
    kind: 'action',
    run: async (env) => (await import('../../actions/notify.js')).notify(env),
  },
  {
    name: 'meta-data',
    summary: "Print the agent's metadata (OCF action)",
    kind: 'action',
    run: async () => (await import('../../actions/meta-data.js')).metaData(),
  },
  {
    name: 'validate-all',
    summary: 'Validate the parameters; with OCF_CHECK_LEVEL=10, also this host (OCF action)',
    kind: 'action',
    run: async (env) => (await import('../../actions/validate-all.js')).validateAll(env),
  },
];
