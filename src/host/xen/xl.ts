// Runs xl(1), the command of Xen's toolstack.
import { execa } from 'execa';
import { bounded } from '../../common/bounded.js';
import { AgentError, quote } from '../../common/error.js';
import { limits } from '../../common/limits.js';

export interface XenDomain {
  readonly id: number;
  /** Undefined if xenstore has no name for the domain, as during its creation and its destruction. */
  readonly name: string | undefined;
  /** Xen never runs a `dying` domain again. A `halted` one is paused or shut down. */
  readonly state: 'running' | 'halted' | 'dying';
}

/** Name, id, memory, vCPUs, the six state flags and the CPU time. */
const ROW = /^(.*?) +(\d+) +\d+ +\d+ +[r-][b-]([p-])([s-]).([d-]) +[\d.]+$/;

/** @throws AgentError if xl is not installed, fails or does not answer */
async function xl(...args: string[]): Promise<string> {
  const command = `xl ${args.join(' ')}`;
  const child = execa('xl', args, {
    reject: false,
    stdin: 'ignore',
    env: { LC_ALL: 'C' },
    timeout: limits.xl_ms + limits.exit_ms,
    killSignal: 'SIGKILL',
    maxBuffer: limits.host_probe_bytes,
  });
  // xl destroy forks a process that frees the memory. That process keeps the pipes open after xl is killed.
  const result = await bounded(command, child, limits.xl_ms);
  if (!result.failed) return result.stdout;
  if (result.code === 'ENOENT') throw new AgentError('missing-requirement', 'xl is not installed');
  const why = result.stderr.trim().split('\n').at(-1) || (result.shortMessage ?? '');
  throw new AgentError('unavailable', `${command} failed: ${quote(why)}`);
}

/** Parses the output of `xl list`. @throws AgentError unavailable if the list lacks dom0, and so is not complete */
export function parseDomainList(output: string): XenDomain[] {
  const domains = output.split('\n').flatMap((line): XenDomain[] => {
    const [, name, id, paused, shutDown, dying] = ROW.exec(line) ?? [];
    if (id === undefined) return [];
    const state = dying === 'd' ? 'dying' : paused === 'p' || shutDown === 's' ? 'halted' : 'running';
    return [{ id: Number(id), name: name === '(null)' ? undefined : name, state }];
  });
  if (domains.some(({ id }) => id === 0)) return domains;
  throw new AgentError('unavailable', `xl list does not show dom0: ${quote(output.trim())}`);
}

/** @throws AgentError */
export async function listDomains(): Promise<XenDomain[]> {
  return parseDomainList(await xl('list'));
}

/** Also kills the domain's QEMU. @throws AgentError */
export async function destroyDomain(id: number): Promise<void> {
  await xl('destroy', String(id));
}

/** The fields of `xl info`, by name. @throws AgentError */
export async function hypervisorInfo(): Promise<ReadonlyMap<string, string>> {
  const rows = (await xl('info')).matchAll(/^(\w+) *: ?(.*)$/gm);
  return new Map([...rows].map(([, name = '', value = '']) => [name, value]));
}

/** Parses `xl vcpu-list`. @returns the nanoseconds that each vCPU of the domain with this name prefix has run */
export function parseVcpuTimes(output: string, prefix: string): Map<number, number> {
  const rows = output.split('\n').filter((line) => line.startsWith(prefix));
  return new Map(
    rows.flatMap((row): [number, number][] => {
      // Name, id, vCPU, host CPU, state and seconds.
      const [, vcpu, seconds] = /^\S+ +\d+ +(\d+) +[\d-]+ +[rbp-]{3} +([\d.]+) /.exec(row) ?? [];
      return vcpu === undefined ? [] : [[Number(vcpu), Math.round(Number(seconds) * 1e9)]];
    }),
  );
}

/** See {@link parseVcpuTimes}. @throws AgentError */
export async function vcpuTimes(prefix: string): Promise<Map<number, number>> {
  return parseVcpuTimes(await xl('vcpu-list'), prefix);
}
