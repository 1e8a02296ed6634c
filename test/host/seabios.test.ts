import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { execa } from 'execa';
import { expect, onTestFinished, test } from 'vitest';
import { DEFAULT_EMULATOR } from '../../src/host/qemu.js';
import { refusesLegacyVirtio } from '../../src/host/seabios.js';

/** `mov al, 21; out 0xf4, al`. QEMU exits with twice that value plus one. */
const EXIT = [0xb0, 21, 0xe6, 0xf4];
const BOOTED = 43;

async function boots(transport: string): Promise<boolean> {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-seabios-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const disk = Buffer.alloc(1 << 20);
  disk.set(EXIT);
  disk.set([0x55, 0xaa], 510);
  await writeFile(join(folder, 'disk'), disk);
  const options = `-machine q35 -accel tcg -nodefaults -display none -boot reboot-timeout=0 -no-reboot
    -drive if=none,id=disk,file=disk,format=raw -device virtio-blk-pci,drive=disk,${transport}
    -device isa-debug-exit,iobase=0xf4`;
  const { exitCode } = await execa(DEFAULT_EMULATOR, options.split(/\s+/), { cwd: folder, reject: false });
  return exitCode === BOOTED;
}

test('the probe predicts whether the installed QEMU boots from a legacy virtio disk', async () => {
  expect(await boots('disable-modern=off,disable-legacy=off')).toBe(true);
  const isBootable = await boots('disable-modern=on,disable-legacy=off');
  expect(await refusesLegacyVirtio(DEFAULT_EMULATOR, 'q35')).toBe(!isBootable);
});
