// Without a CPU cgroup, Linux shares the CPUs equally between sessions (autogroups in sched(7)). Each supervisor and
// each engine has its own session, but all actions share that of Pacemaker's executor. With many VMs on a saturated
// node, the actions would time out, and Pacemaker would restart healthy guests. Each action therefore raises that
// session to one share for each running action, up to about ten. With CPU cgroups, `system.slice` has its own share.
//
// The higher share applies to the actions of all resources, and lasts until Pacemaker restarts. The switch is therefore
// a variable in Pacemaker's environment, not a parameter of one VM.
//
// Pacemaker versions: all. Observed with 2.1.5; no later release is known to differ.
import { readFileSync, writeFileSync } from 'node:fs';
import type { Environment } from '../../common/paths.js';

/** One step of the nice value changes the weight by this factor. */
const WEIGHT_PER_STEP = 1.25;
/** About ten shares. More would take the CPUs from the supervisors and from a promotion's priority boost. */
const LOWEST_NICE = -10;
/** Pacemaker's spellings of false. */
const OFF = /^(?:false|no|off|n|0)$/i;

/** Gives the executor's session the weight of one session for each running action. Never lowers it, and never throws. */
export function raiseExecutorShare(env: Environment, proc = '/proc'): void {
  if (OFF.test(env['KEMARI_RAISE_CPU_SHARE'] ?? '')) return;
  const read = (path: string) => readFileSync(`${proc}/${path}`, 'utf8').trim();
  const { ppid } = process;
  try {
    // A manual call runs in the administrator's session.
    if (read(`${ppid}/comm`) !== 'pacemaker-execd') return;
    const actions = read(`${ppid}/task/${ppid}/children`).split(' ').length;
    const nice = Math.max(-Math.round(Math.log(actions) / Math.log(WEIGHT_PER_STEP)), LOWEST_NICE);
    if (nice < Number(read('self/autogroup').split(' ').at(-1)))
      writeFileSync(`${proc}/self/autogroup`, String(nice));
  } catch {
    // Best effort: the kernel may lack autogroups.
  }
}
