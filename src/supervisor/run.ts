import { basename } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pino } from 'pino';
import { messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import { openLog } from '../common/open-log.js';
import { enginePath, pathsOf, runRoot, type Environment } from '../common/paths.js';
import { shareQueriesIn } from '../pacemaker/shared-query.js';
import { ClusterReader } from './cluster/cluster-reader.js';
import { Store } from './model/store.js';
import { OwnAttributes } from './cluster/own-attributes.js';
import { DurableStore } from '../state/durable-state.js';
import { readLaunch, readSpec } from '../state/launch.js';
import { StateStore } from '../state/store.js';
import { readProcessRecord } from '../state/process-record.js';
import { hostSystemd, joinScope, setCpuWeight } from './process/scope.js';
import { serve } from './server.js';
import { Supervisor } from './supervisor.js';
import { Syslog } from './syslog.js';

/** `kemari supervise RUN_DIR`: the process between the actions and the engine. Ends after a `stop` or SIGTERM. */
export async function supervise(runDir: string, env: Environment): Promise<number> {
  // For this process only: see start-supervisor.ts.
  delete process.env['NODE_OPTIONS'];
  delete process.env['NODE_NO_WARNINGS'];
  const paths = pathsOf(basename(runDir), env);
  const launch = await readLaunch(paths.launch);
  shareQueriesIn(runRoot(env));
  const lines = pino.destination({
    dest: openLog(paths.log),
    sync: true,
    maxLength: limits.log_backlog_bytes,
  });
  // Ignore log write errors such as ENOSPC: a logging failure must not crash the supervisor.
  lines.on('error', () => undefined);
  const syslog = new Syslog(env);
  const write = (line: string) => {
    lines.write(line);
    syslog.offer(line);
  };
  const log = pino(
    { level: launch.log_level, base: { resource: launch.resource, pid: process.pid } },
    { write },
  );
  const [store, cluster] = [new Store(), new ClusterReader(launch.resource)];
  const supervisor = new Supervisor({
    launch,
    paths,
    engine_executable: enginePath(env),
    stateStore: new StateStore(paths, launch, new DurableStore(paths), log),
    store,
    cluster,
    attributes: new OwnAttributes(launch, cluster, log),
    log,
  });
  process.on('warning', (warning) => {
    log.warn({ err: warning }, warning.message);
  });
  process.on('unhandledRejection', (error) => {
    log.fatal({ err: error }, messageOf(error));
    process.exit(70);
  });

  const enterScope = async () => {
    const systemd = hostSystemd(env);
    const reason = systemd && (await joinScope(launch.resource, systemd));
    if (reason !== undefined)
      log.warn({ reason }, 'failed to enter a systemd scope; the VM stays in the cgroup of Pacemaker');
    const shares = (await readSpec(paths).catch(() => undefined))?.machine.host_tuning?.cpu_shares;
    const failure = shares === undefined ? undefined : await setCpuWeight(launch.resource, systemd, shares);
    if (failure !== undefined)
      log.warn({ reason: failure }, 'failed to apply <shares>; the VM has the default CPU weight');
  };

  // Attach before listening, so that a monitor never gets "not running" for a live engine. Until then, monitors query
  // the engine directly.
  const { engine } = await readProcessRecord(paths);
  // A new engine must inherit the scope. A running engine must not wait for systemd.
  if (engine) void enterScope();
  else await enterScope();
  const attached = engine && supervisor.boot();
  if (attached) await Promise.race([attached, sleep(limits.attach_ms)]);
  let exit: () => void;
  const stopped = new Promise<void>((resolve, reject) => {
    exit = resolve;
    serve(paths.supervisor_socket, supervisor, log, resolve).then(() => {
      log.info({ node: launch.node }, 'supervisor started');
      if (!attached) void supervisor.boot();
    }, reject);
  });
  // A signal to this process alone leaves the instance running. The engine then starts another supervisor.
  process.on('SIGTERM', () => {
    void sleep(limits.sigterm_spread_ms)
      .then(() => supervisor.sigterm.check())
      .then(exit);
  });
  store.prependListener('tick', () => {
    void supervisor.sigterm.check().then((hasStopped) => {
      if (hasStopped) exit();
    });
    void syslog.flush();
  });
  await stopped;
  // Allow time to send the reply to `stop`.
  await Promise.all([sleep(limits.poll_ms), syslog.flush()]);
  return 0;
}
