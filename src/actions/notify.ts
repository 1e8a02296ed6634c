import { exitCode } from '../pacemaker/exit-codes.js';
import type { Environment } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';

/** With notify=true, Pacemaker notifies all clone instances before and after each operation. */
export interface Notification {
  /** Such as `pre-promote`. */
  readonly event: string;
  /** Nodes on which this operation runs. */
  readonly subjects: readonly string[];
  /** The nodes in each role when the transition started. */
  readonly promoted: readonly string[];
  readonly unpromoted: readonly string[];
}

/** Also accepts the role names of Pacemaker before 2.1. @returns undefined if there is no notification */
export function readNotification(env: Environment): Notification | undefined {
  const one = (name: string): string | undefined => env[`OCF_RESKEY_CRM_meta_notify_${name}`];
  const nodes = (...names: readonly string[]): readonly string[] =>
    (names.map(one).find((list) => list !== undefined && list.trim() !== '') ?? '')
      .split(/\s+/)
      .filter((node) => node !== '');
  const [type, operation] = [one('type'), one('operation')];
  if ((type !== 'pre' && type !== 'post') || operation === undefined) return undefined;
  return {
    event: `${type}-${operation}`,
    subjects: nodes(`${operation}_uname`),
    promoted: nodes('promoted_uname', 'master_uname'),
    unpromoted: nodes('unpromoted_uname', 'slave_uname'),
  };
}

/** Only logs the notification. Kemari does not need notifications, and a failover would wait for five of them. */
export function notify(env: Environment): Promise<number> {
  const notification = readNotification(env);
  const list = (nodes: readonly string[]): string => (nodes.length === 0 ? 'nowhere' : nodes.join(' and '));
  if (notification)
    writeAll(
      2,
      `${notification.event} on ${list(notification.subjects)}; promoted on ${list(notification.promoted)}, unpromoted on ${list(notification.unpromoted)}\n`,
    );
  return Promise.resolve(exitCode.ok);
}
