// Simulates package updates on a test node. Like dpkg, each update renames a new file into place.
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import type { Lab } from '../../lab/lab.js';
import { PROJECT } from '../../lab/project.js';

export const QEMU = '/usr/bin/qemu-system-x86_64';
const DEBIAN_13 = 'cache/debian-trixie/root';
const FIRMWARE = '/usr/share/seabios/bios-256k.bin';

async function replace(lab: Lab, node: string, path: string, contents: Buffer | string): Promise<void> {
  await writeFile(lab.onDisk(node, '/srv/update'), contents);
  await lab.node(node).run(['install', '-m', '755', '/srv/update', `${path}.new`]);
  await lab.node(node).run(['mv', '-f', `${path}.new`, path]);
}

/** Installs the host's QEMU with another build id. Each `release` from 1 to 255 gives a different one. */
export async function rebuildQemu(lab: Lab, node: string, release: number): Promise<void> {
  const { stdout } = await execa('readelf', ['--notes', QEMU], { env: { LC_ALL: 'C' } });
  const buildId = /Build ID: (\w+)/.exec(stdout)?.[1];
  if (buildId === undefined) throw new Error(`${QEMU} has no build id`);
  const program = await readFile(QEMU);
  const offset = program.indexOf(Buffer.from(buildId, 'hex'));
  program.writeUInt8(program.readUInt8(offset) ^ release, offset);
  await replace(lab, node, QEMU, program);
}

/** Installs the host's SeaBIOS with `release` in its leading padding. */
export async function updateFirmware(lab: Lab, node: string, release: number): Promise<void> {
  const image = await readFile(FIRMWARE);
  image.writeUInt8(release, 0);
  await replace(lab, node, FIRMWARE, image);
}

/** Installs QEMU 10 behind a wrapper that selects the libraries and data files of Debian 13. */
export async function installQemu10(lab: Lab, node: string): Promise<void> {
  const root = `/run/project/${DEBIAN_13}`;
  const lib = `${root}/usr/lib/x86_64-linux-gnu`;
  // Debian 13's libc needs its own dynamic linker. Running that linker as a program would disable the preload library.
  const [usual, own] = ['/lib64/ld-linux-x86-64.so.2', '/usr/lib/ld-trixie-x86-64.2'];
  const program = await readFile(join(PROJECT, DEBIAN_13, QEMU));
  program.write(own, program.indexOf(usual));
  await lab.node(node).run(['ln', '-sf', `${lib}/ld-linux-x86-64.so.2`, own]);
  await replace(lab, node, `${QEMU}-10`, program);
  const command = `LD_LIBRARY_PATH=${lib} QEMU_MODULE_DIR=${lib}/qemu exec ${QEMU}-10 -L ${root}/usr/share/qemu`;
  await replace(lab, node, QEMU, `#!/bin/sh\n${command} "$@"\n`);
}
