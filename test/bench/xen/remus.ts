// Measures the pauses of `xl remus` in its cheapest form: without a receiver, output buffering or disk replication.
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { guestCmdline, type GuestKind } from '../../host-vm/xen/xen.js';
import { PROJECT } from '../../lab/project.js';
import { compile } from '../load/compile.js';
import { summarize } from '../statistics.js';
import { addressOf, macOf } from '../testbed/machine.js';
import { INTERVAL_MS, MACHINE, WAIT, booted, createDisk } from './guest.js';

const DOMAIN = 'remus';
/** Netback creates its interfaces in the first network namespace, so this bridge is outside the testbed. */
const BRIDGE = 'remus';

async function bootDomain(run: string, kind: GuestKind): Promise<void> {
  const path = (suffix: string) => join(run, `remus-${kind}.${suffix}`);
  const image = join(PROJECT, 'cache', MACHINE.image);
  const settings = {
    ...{ name: DOMAIN, type: 'hvm', memory: MACHINE.memory_mib, vcpus: MACHINE.vcpus },
    ...{ tsc_mode: 'native', vga: 'none', vnc: 0, serial: `file:${path('console')}` },
    ...{ kernel: join(image, 'vmlinuz'), ramdisk: join(image, 'initrd.gz') },
    cmdline: await guestCmdline(kind, addressOf(MACHINE.number)),
    vif: [`bridge=${BRIDGE},mac=${macOf(MACHINE.number)},model=virtio-net-pci`],
    disk: [`format=raw,vdev=hda,backendtype=qdisk,target=${path('img')}`],
  };
  const lines = Object.entries(settings).map(([name, value]) => `${name} = ${JSON.stringify(value)}\n`);
  await Promise.all([writeFile(path('cfg'), lines.join('')), createDisk(path('img'))]);
  await execa('xl', ['create', '-e', path('cfg')]);
  await booted(path('console'));
}

/** Returns the first `count` pauses, in ms. */
async function recordPauses(run: string, count: number): Promise<number[]> {
  const env = { LD_PRELOAD: await compile('remus-pause', run, ['-shared', '-fPIC']) };
  const options = ['-F', '-b', '-n', '-d', '-i', String(INTERVAL_MS)];
  const remus = execa('xl', ['remus', ...options, DOMAIN, 'localhost'], {
    ...{ env, reject: false, timeout: WAIT.timeout_ms },
  });
  const pauses: number[] = [];
  for await (const line of remus) {
    if (pauses.push(Number(line) / 1000) === count) remus.kill('SIGKILL');
  }
  if (pauses.length >= count) return pauses.slice(0, count);
  const lastLines = (await remus).stderr.split('\n').slice(-3).join('; ');
  throw new Error(`xl remus ended after ${pauses.length} of ${count} checkpoints: ${lastLines}`);
}

/** Returns the median pause of each round, in ms. An additional first round is the warm-up. */
export async function remusPauses(
  run: string,
  kind: GuestKind,
  rounds: number,
  checkpoints: number,
): Promise<number[]> {
  await execa('modprobe', ['xen-netback']);
  await execa('ip', ['link', 'add', BRIDGE, 'up', 'type', 'bridge']);
  try {
    await bootDomain(run, kind);
    const pauses = await recordPauses(run, (rounds + 1) * checkpoints);
    const roundAt = (first: number) => summarize(pauses.slice(first, first + checkpoints)).median;
    return Array.from({ length: rounds }, (_, round) => roundAt((round + 1) * checkpoints));
  } finally {
    await execa('xl', ['destroy', DOMAIN], { reject: false });
    await execa('ip', ['link', 'delete', BRIDGE]);
  }
}
