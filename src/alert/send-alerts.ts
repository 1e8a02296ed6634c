// `kemari send-alerts`: watches all VMs for a short time after an event. packaging/alert-agent.sh runs it as the user
// hacluster, once at a time for each recipient, and passes its output to syslog.
//
// One check would not do: the history and the status follow an event by seconds, and no event marks the end of the grace time.
import { setTimeout as sleep } from 'node:timers/promises';
import { wallClock } from '../common/clock.js';
import { messageOf } from '../common/error.js';
import { isValidResourceName, type Environment } from '../common/paths.js';
import { printable } from '../common/printable.js';
import { writeAll } from '../common/write-all.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { ToolTimeoutError } from '../pacemaker/growing-timeout.js';
import { clusterStatus, nodeName } from '../pacemaker/tools.js';
import { isRecovering } from './decide.js';
import { deliver } from './deliver.js';
import { Notifier, type NotifierOptions } from './notifier.js';
import { parseRecipient } from './recipient.js';

const ROUND_MS = 10_000;
/** These rounds outlast the delay of the history. All but the last give way to a failover. */
const MIN_ROUNDS = 4;
const MAX_ROUNDS = 30;
/** How long before this run an incident may have begun: the delay of a degraded monitor, and that of the alert agent. */
const LOOKBACK_MS = 40_000;
/** The priority daemon.notice for logger(1). The other lines are errors. */
const NOTICE = '<29>';

function log(text: string, priority = ''): void {
  writeAll(2, `${priority}alert: ${printable(text)}\n`);
}

export async function sendAlerts(env: Environment): Promise<number> {
  try {
    const recipient = parseRecipient(env['CRM_alert_recipient']);
    const isDone = await watch({
      env,
      old_until_ms: wallClock() - LOOKBACK_MS,
      node: await nodeName(),
      recipient_key: recipient.key,
      send: async (message) => {
        await deliver(recipient, message);
        log(`sent "${message.subject}" to ${recipient.value}`, NOTICE);
      },
    });
    return isDone ? exitCode.ok : exitCode.generic;
  } catch (error) {
    log(`failed to check for incidents: ${messageOf(error)}`);
    return exitCode.generic;
  }
}

/**
 * @returns false if a VM was given up
 * @throws AgentError if Pacemaker has stopped on this node
 */
export async function watch(options: NotifierOptions, round_ms = ROUND_MS): Promise<boolean> {
  const notifiers = new Map<string, Notifier>();
  // A mailer that has timed out may have sent the message, so this run does not repeat it.
  const failed = new Set<string>();
  const checkAll = async (mayWait: boolean): Promise<boolean> => {
    const cluster = await clusterStatus();
    if (mayWait && isRecovering(cluster)) return true;
    let isPending = false;
    for (const { id, disabled } of cluster.vms) {
      if (disabled || failed.has(id) || !isValidResourceName(id)) continue;
      const notifier = notifiers.get(id) ?? new Notifier(options, id);
      notifiers.set(id, notifier);
      try {
        if (await notifier.check(cluster)) isPending = true;
      } catch (error) {
        if (error instanceof ToolTimeoutError) throw error;
        failed.add(id);
        log(`${id}: ${messageOf(error)}; Kemari tries again at the next event`);
      }
    }
    return isPending;
  };
  for (let round = 1; round <= MAX_ROUNDS; round += 1) {
    const isPending = await checkAll(round < MIN_ROUNDS).catch(retryIfSlow);
    if (round >= MIN_ROUNDS && !isPending) break;
    await sleep(round_ms);
  }
  return failed.size === 0;
}

function retryIfSlow(error: unknown): true {
  if (!(error instanceof ToolTimeoutError)) throw error;
  log(`${error.message}; Kemari tries again`);
  return true;
}
