// The boot sector in installer.s, for guests that boot with SeaBIOS.
import { join } from 'node:path';
import { execa } from 'execa';
import { PROJECT } from '../lab/project.js';
import { waitFor } from '../lab/wait-for.js';
import { RESOURCE, type ProtectedGuest } from './protected-guest.js';

const ASSEMBLE = `set -e; dir=$(mktemp -d); trap 'rm -r "$dir"' EXIT; cd "$dir"; as --32 -o boot.o "$0"
  ld -m elf_i386 -Ttext 0x7c00 -e 0x7c00 --oformat binary -o boot.img boot.o; base64 boot.img`;

/** Creates a file of `size` on `node` that starts with the boot sector. */
export async function writeBootSector(
  { lab }: ProtectedGuest,
  node: string,
  path: string,
  size: string,
): Promise<void> {
  const { stdout: input } = await execa('sh', ['-c', ASSEMBLE, join(PROJECT, 'test/scenarios/installer.s')]);
  await lab.node(node).run(['sh', '-c', 'base64 -d >"$0" && truncate -s "$1" "$0"', path, size], { input });
}

export async function hasPrinted({ lab }: ProtectedGuest, node: string, message: string): Promise<boolean> {
  const { exit_code } = await lab.exec(node, ['grep', message, `/var/log/kemari/${RESOURCE}.console`]);
  return exit_code === 0;
}

export async function awaitPrinted(guest: ProtectedGuest, node: string, message: string): Promise<void> {
  await waitFor(message, () => hasPrinted(guest, node, message), { timeout_ms: 90_000 });
}
