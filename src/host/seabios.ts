import { execa } from 'execa';
import { limits } from '../common/limits.js';

/** SeaBIOS writes its log to this I/O port. */
const DEBUG_PORT = '0x402';

/**
 * Whether SeaBIOS refuses a legacy virtio disk on this QEMU; see domain/devices/bios-boot.ts. Distributions backport the
 * cause, so the version number does not tell. QEMU exits when the firmware has failed to boot from the blank disk.
 */
export async function refusesLegacyVirtio(emulator: string, machine: string): Promise<boolean> {
  const { stdout } = await execa(
    emulator,
    [
      ...['-machine', machine, '-accel', 'tcg', '-nodefaults', '-no-user-config', '-display', 'none'],
      ...['-boot', 'reboot-timeout=0', '-no-reboot'],
      ...['-blockdev', 'driver=null-co,node-name=disk,read-zeroes=on'],
      ...['-device', 'virtio-blk-pci,drive=disk,disable-modern=on,disable-legacy=off'],
      ...['-chardev', 'stdio,id=log', '-device', `isa-debugcon,iobase=${DEBUG_PORT},chardev=log`],
    ],
    {
      stdin: 'ignore',
      reject: false,
      timeout: limits.host_probe_ms,
      killSignal: 'SIGKILL',
      maxBuffer: limits.host_probe_bytes,
    },
  );
  return /^ERROR: queue size \d+ > \d+/m.test(stdout);
}
