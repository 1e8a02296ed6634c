// Delays or skips the system calls of a node's engine on some files, with strace. This lasts until the node loses power.
import { readFile } from 'node:fs/promises';
import type { Lab } from './lab.js';

const LOG = '/var/log/strace.log';

/** Each entry has the system calls and their delay, in the syntax of strace's option `inject`. */
const DELAYS = {
  'writes hang': 'pwrite64,pwritev,pwritev2,fallocate:delay_enter=600s',
  'flushes are slow': 'fsync,fdatasync:delay_enter=300ms',
  'the deletion does not return': 'unlink,unlinkat:delay_exit=600s',
} as const;

/**
 * Waits until the engine of `resource` runs on `node`, and then delays it and the processes that it starts.
 * @returns a function that counts the delayed calls that have begun
 */
export async function delayCalls(
  lab: Lab,
  node: string,
  resource: string,
  path: string,
  delay: keyof typeof DELAYS,
): Promise<() => Promise<number>> {
  await lab.note(node, `${path}: ${delay}`);
  await inject(lab, node, resource, [path], DELAYS[delay]);
  return async () => (await readFile(lab.onDisk(node, LOG), 'utf8')).match(/^\d+ +\w+\(/gm)?.length ?? 0;
}

/** Makes the engine's flushes of these files succeed without any effect. */
export function skipFlushes(
  lab: Lab,
  node: string,
  resource: string,
  paths: readonly string[],
): Promise<void> {
  return inject(lab, node, resource, paths, 'fsync,fdatasync:retval=0');
}

async function inject(
  lab: Lab,
  node: string,
  resource: string,
  paths: readonly string[],
  fault: string,
): Promise<void> {
  const calls = fault.replace(/:.*/, '');
  const options = `-f -qq -o ${LOG} -P ${paths.join(' -P ')} -e signal=none -e trace=${calls} -e inject=${fault}`;
  const script = `
    until [ -S /run/kemari/${resource}/engine.sock ]; do sleep 0.02; done
    engine=$(pgrep --oldest -x kemari-engine)
    setsid strace ${options} -p $engine </dev/null &>${LOG}.errors &
    while grep -q '^TracerPid:.0$' /proc/$engine/task/*/status; do sleep 0.02; done`;
  await lab.node(node).run(['bash', '-ec', script]);
}
