// The time of `kemari backup --incremental` after 1% of a disk has changed, relative to that of a full backup.
import { ask } from '../../lab/kemari/guest-shell.js';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { Traffic } from '../../lab/traffic/traffic.js';
import { ProtectedGuest, RESOURCE } from '../../scenarios/protected-guest.js';
import type { Results } from '../report/results.js';
import type { Settings } from '../settings.js';
import { ratios } from '../statistics.js';

const IMAGE = '/srv/vm1.img';
const DISK_MIB = 4000;
/** The guest rewrites one piece in each hundred. */
const PIECE_KIB = 256;
const SHELL_PORT = 7001;
const ROUNDS = 2;
const SLOW = { timeout_ms: 300_000 };

/** Measures the whole command, including its start and the checksums. The target is on the guest's storage. */
export async function measureIncrementalBackup(_: Settings, results: Results): Promise<void> {
  const guest = await ProtectedGuest.hosts();
  const { lab } = guest;
  try {
    const fill = `head -c 8M /dev/urandom >/run/piece; for _ in $(seq ${DISK_MIB / 8}); do cat /run/piece; done >${IMAGE}; sync ${IMAGE}`;
    await lab.node('n1').run(['bash', '-ec', fill], SLOW);
    const xml = domainXml({ disk: { source: IMAGE } }).replace('</cmdline>', ' kemari.shell=1</cmdline>');
    await writeDomain(lab, RESOURCE, xml);
    await lab.node('n1').run(createCommand(RESOURCE, { disk_mode: 'shared' }));
    const primary = await guest.protected();
    await Traffic.guestIsUp(lab);
    results.accel = (await guest.engine(primary)).accel;
    const run = (...command: string[]) => lab.node(primary).run(command, SLOW);
    const backUp_ms = async (...options: string[]) => {
      const began = performance.now();
      await run('kemari', 'backup', RESOURCE, ...options);
      return performance.now() - began;
    };

    const times = { full: [] as number[], incremental: [] as number[] };
    for (let round = 0; round < ROUNDS; round += 1) {
      times.full.push(await backUp_ms('/srv/backups/full'));
      const pieces = `$(busybox seq ${round} 100 ${(DISK_MIB * 1024) / PIECE_KIB - 1})`;
      const write = `busybox dd if=/piece of=/dev/vda bs=${PIECE_KIB}k seek=$at 2>/dev/null`;
      const line = `busybox head -c ${PIECE_KIB}k /dev/urandom >/piece; for at in ${pieces}; do ${write} || exit; done; busybox sync; echo written`;
      const answer = await ask(lab, SHELL_PORT, line);
      if (answer !== 'written') throw new Error(`the guest failed to write: ${answer}`);
      times.incremental.push(await backUp_ms('/srv/backups/next', '--incremental'));
      const stored_mib = Number(await run('stat', '-c', '%s', '/srv/backups/next/vda.qcow2')) / 2 ** 20;
      if (stored_mib < DISK_MIB / 100) throw new Error(`the backup has only ${stored_mib} MiB of changes`);
      await run('rm', '-r', '/srv/backups');
    }
    results.record('full backup', 'ms', times.full);
    results.over('incremental backup, relative to a full one', 'ms', times.incremental, times.full);
    results.figure('incremental_backup_ratio', ratios(times.incremental, times.full).median);
  } finally {
    await lab.down();
  }
}
