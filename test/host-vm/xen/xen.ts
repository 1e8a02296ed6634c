// Starts commands in dom0 of the Xen host VM, and describes the test guest there.
import { join } from 'node:path';
import { execa } from 'execa';
import { PROJECT } from '../../lab/project.js';

/** The command line that runs `command` in dom0. `options` are those of run.sh. */
export function inXenHostVm(command: readonly string[], options: readonly string[] = []): string[] {
  return ['bash', join(PROJECT, 'test/host-vm/run.sh'), '--kernel', 'xen', ...options, '--', ...command];
}

/** The command line that runs a Rust test binary in dom0. Append the binary's arguments. */
export function cargoTestInXenHostVm(target: readonly string[]): string[] {
  const options = ['--kernel', 'xen', '--slowdown', '4', '--timeout', '14400'];
  return ['bash', join(PROJECT, 'test/host-vm/cargo-test.sh'), ...target, ...options, '--'];
}

/** Builds libkemari_xen.so for the host VM and returns its path. Pass it to dom0 as KEMARI_XEN_LIBRARY. */
export async function buildXenLibrary(): Promise<string> {
  return (await execa('bash', [join(PROJECT, 'test/host-vm/xen/library.sh')])).stdout;
}

/** In dom0, the library that `buildXenLibrary` has built. */
export function xenLibrary(): string {
  const library = process.env['KEMARI_XEN_LIBRARY'];
  if (library === undefined)
    throw new Error('KEMARI_XEN_LIBRARY is not set; set it to the output of test/host-vm/xen/library.sh');
  return library;
}

/** The kernel parameters and the first IDE disk of each kind of guest. */
const GUESTS = {
  nopv: 'nopv kemari.modules=ata_piix,sd_mod kemari.ledger=/dev/sda',
  pv: 'kemari.modules=xen-netfront,xen-blkfront kemari.ledger=/dev/xvda',
} as const;
export type GuestKind = keyof typeof GUESTS;

/** In dom0, the kernel command line of the small guest. The guest cannot calibrate its TSC under the emulator. */
export async function guestCmdline(kind: GuestKind, address: string): Promise<string> {
  const tsc_khz = Math.round(1000 * Number((await execa('xl', ['info', 'cpu_mhz'])).stdout));
  const emulator = `mitigations=off no_timer_check cryptomgr.notests tsc=reliable tsc_early_khz=${tsc_khz}`;
  return `console=ttyS0 quiet panic=-1 ${emulator} ${GUESTS[kind]} kemari.ip=${address}/24`;
}
