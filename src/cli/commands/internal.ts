import type { Command } from './command.js';

/** Commands that the agent runs in child processes. */
export const internalCommands: readonly Command[] = [
  {
    name: 'supervise',
    summary: 'Run the supervisor of a resource',
    kind: 'internal',
    run: async (env, given) =>
      (await import('../../supervisor/run.js')).supervise(given.arguments[0] ?? '', env),
  },
  {
    name: 'libvirt-server',
    summary: 'Serve one libvirt client on standard input and output',
    kind: 'internal',
    run: async (env) => (await import('../libvirt-server.js')).serveLibvirt(env),
  },
  {
    name: 'send-alerts',
    summary: 'Send the messages that are due to the recipient of a Pacemaker alert',
    kind: 'internal',
    run: async (env) => (await import('../../alert/send-alerts.js')).sendAlerts(env),
  },
  {
    name: 'read-state',
    summary: 'Print state.json of a resource',
    kind: 'internal',
    run: async (env, given) =>
      (await import('../../actions/offline/state-command.js')).readStateCommand(
        given.arguments[0] ?? '',
        env,
      ),
  },
  {
    name: 'settle-state',
    summary: 'Write state.json of a resource before its engine stops',
    kind: 'internal',
    run: async (env, given) =>
      (await import('../../actions/offline/state-command.js')).settleStateCommand(
        given.arguments[0] ?? '',
        env,
      ),
  },
  {
    name: 'relay-digests',
    summary: 'Answer the requests of kemari verify on another node',
    kind: 'internal',
    run: async (env, given) => (await import('../verify.js')).relayDigests(given.arguments[0] ?? '', env),
  },
  {
    name: 'relay-display',
    summary: 'Connect standard input and output to the display of a trial VM',
    kind: 'internal',
    run: async () => (await import('../../trial/display.js')).relayDisplay(),
  },
  {
    name: 'relay-drill',
    summary: 'Answer the requests of kemari drill',
    kind: 'internal',
    run: async (env) => (await import('../drill/relay.js')).relayDrill(env),
  },
  {
    name: 'relay-survey',
    summary: 'Answer the requests of kemari adopt and kemari release',
    kind: 'internal',
    run: async (env) => (await import('../adopt/relay.js')).relaySurvey(env),
  },
  {
    name: 'tell-disk',
    summary: 'Publish the persistent state of a stopped resource',
    kind: 'internal',
    run: async (env) =>
      (await import('../../actions/offline/background-publisher.js')).publishStateCommand(env),
  },
  {
    name: 'restart-instance',
    summary: 'Restart an instance that has no replica, to apply cold-boot parameters',
    kind: 'internal',
    run: async (env) => (await import('../../actions/restart-instance.js')).restartInstance(env),
  },
  {
    name: 'check-start',
    summary: 'Print why the running instance of a resource could not start again',
    kind: 'internal',
    run: async (env, given) =>
      (await import('../../actions/check-next-boot.js')).checkStartCommand(given.arguments[0] ?? '', env),
  },
  {
    name: 'compare-disks',
    summary: 'Publish the digests of the disks of a stopped resource before its first start',
    kind: 'internal',
    run: async (env) => (await import('../../actions/offline/publish-disks.js')).compareDisksCommand(env),
  },
  {
    name: 'merge-journal',
    summary: 'Merge the failover journal of a stopped resource',
    kind: 'internal',
    run: async (env) => (await import('../../disks/merge-journal.js')).mergeJournalCommand(env),
  },
  {
    name: 'finish-start',
    summary: 'Start an instance after the failover that deferred its start',
    kind: 'internal',
    run: async (env) => (await import('../../actions/start.js')).finishStart(env),
  },
  {
    name: 'finish-stop',
    summary: 'Stop an instance that was kept for a start, if Pacemaker drops that start',
    kind: 'internal',
    run: async (env) => (await import('../../actions/stop.js')).finishStop(env),
  },
  {
    name: 'expire-maintenance',
    summary: 'End the maintenance of a postponed demote, if the supervisor does not',
    kind: 'internal',
    run: async (env) => (await import('../../actions/postponement.js')).expireMaintenance(env),
  },
  {
    name: 'await-replicas',
    summary: 'Wait until the local guests have replicas, before systemd stops Pacemaker',
    kind: 'internal',
    run: async (env) => (await import('../await-replicas.js')).awaitReplicas(env),
  },
  {
    name: 'await-storage',
    summary: 'Repeat a failed start when its obstacle has passed',
    kind: 'internal',
    run: async (env) => (await import('../../actions/repeat-start.js')).repeatStart(env),
  },
];
