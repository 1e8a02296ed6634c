// QEMU saves the Hyper-V clock only in its kvmclock device. Without that device, the engines carry the clock, but both
// must be able to.
import type { Problem } from '../../common/reason-code.js';

export interface ClockEvidence {
  readonly accel: string;
  /** The machine type and the argument of QEMU's `-cpu`. */
  readonly machine: { readonly type: string; readonly cpu: string };
  /** The nodes whose engine does not carry the clock. */
  readonly outdated: readonly string[];
}

/** From version 5.2, a machine type always has the device (`kvmclock_create_always` in QEMU's hw/i386). Pure. */
export function hypervClockHazard({ accel, machine, outdated }: ClockEvidence): Problem | undefined {
  const [node] = outdated;
  const flags = machine.cpu.split(',');
  const lacksKvmclock = flags.includes('kvm=off') || flags.includes('kvmclock=off');
  const [, major, minor] = /^pc-(?:i440fx|q35)-(\d+)\.(\d+)/.exec(machine.type) ?? [];
  const isOld = Number(major) < 5 || (major === '5' && Number(minor) < 2);
  if (node === undefined || accel !== 'kvm' || !flags.includes('hv-time=on') || !lacksKvmclock || !isOld)
    return undefined;
  return {
    reason: `a move or a failover would set the guest's Hyper-V clock back, because ${node} runs the engine of release 0.6.0 or earlier`,
    cause: { code: 'hyperv-clock', node },
  };
}
