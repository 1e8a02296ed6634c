// Keeps Pacemaker's transition open, as a guest that shuts down slowly or a service with a long start does.
import { rm, writeFile } from 'node:fs/promises';
import type { Lab } from './lab.js';
import { waitFor } from './wait-for.js';

const SLOW = 'slow';
/** The start of the resource waits while this file exists on the shared storage. */
const HOLD = '/srv/slow.hold';
/** Exists on a node whose start waits. */
const WAITING = '/run/slow.waiting';

const AGENT = `#!/bin/sh
case $1 in
start) touch ${WAITING}; while [ -e ${HOLD} ]; do sleep 0.2; done; mv ${WAITING} /run/slow.started ;;
stop) rm -f /run/slow.started ;;
monitor) [ -e /run/slow.started ] || exit 7 ;;
meta-data) echo '<resource-agent name="slow"><version>1.1</version><parameters/><actions/></resource-agent>' ;;
*) exit 3 ;;
esac
`;

/** A new value of the parameter restarts the resource. */
const configuration = (node: string, round: number, group?: string): string => `<configuration><resources>
  ${group === undefined ? '' : `<group id="${group}">`}
  <primitive id="${SLOW}" class="ocf" provider="lab" type="slow">
    <instance_attributes id="${SLOW}-parameters"><nvpair id="${SLOW}-round" name="round" value="${round}"/></instance_attributes>
    <operations><op id="${SLOW}-start" name="start" interval="0" timeout="600s"/></operations>
  </primitive>${group === undefined ? '' : '</group>'}</resources>
  <constraints><rsc_location id="${SLOW}-node" rsc="${SLOW}" node="${node}" score="INFINITY"/></constraints>
</configuration>`;

const update = (node: string, group?: string): string[] => [
  ...['cibadmin', '--modify', '--allow-create'],
  ...['--xml-text', configuration(node, Date.now(), group)],
];

/**
 * Starts a resource on `preferred`, or on another node if that one cannot run it. Returns while the start is running.
 * @param group the group into which the test has moved the resource
 * @returns the function that lets the start end
 */
export async function beginSlowAction(
  lab: Lab,
  preferred: string,
  group?: string,
): Promise<() => Promise<void>> {
  const hold = lab.onDisk('n1', HOLD);
  const install = [
    'sh',
    '-c',
    'install -D -m 755 /dev/null $0 && cat >$0',
    '/usr/lib/ocf/resource.d/lab/slow',
  ];
  await Promise.all(lab.machines.map((node) => lab.node(node).run(install, { input: AGENT })));
  await writeFile(hold, '');
  const succeedsOnAnyNode = async (command: readonly string[]) => {
    for (const node of lab.nodes) if ((await lab.exec(node, command)).exit_code === 0) return true;
    return false;
  };
  const wait = { timeout_ms: 60_000, interval_ms: 200 };
  await waitFor('the slow resource', () => succeedsOnAnyNode(update(preferred, group)), wait);
  await waitFor('the slow start', () => succeedsOnAnyNode(['test', '-e', WAITING]), wait);
  return () => rm(hold, { force: true });
}

/**
 * Like `beginSlowAction` for a resource that exists, but runs a program only on `caller` and does not wait.
 * @returns the function that lets the start end
 */
export async function restartSlowly(
  lab: Lab,
  caller: string,
  preferred: string,
): Promise<() => Promise<void>> {
  const hold = lab.onDisk('n1', HOLD);
  await writeFile(hold, '');
  await lab.node(caller).run(update(preferred));
  return () => rm(hold, { force: true });
}

/** Runs `work` while Pacemaker waits for a slow action on `node`. */
export async function duringSlowAction<Result>(
  lab: Lab,
  node: string,
  work: () => Promise<Result>,
): Promise<Result> {
  const end = await beginSlowAction(lab, node);
  return await work().finally(end);
}
