// Runs pgbench on the client against PostgreSQL in the guest.
import { existsSync } from 'node:fs';
import { mkdir, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { PROJECT } from '../../lab/project.js';
import { initializePgbench, parsePgbench } from '../measures/disks.js';
import { inGuest } from '../testbed/guest-shell.js';
import type { Settings } from '../settings.js';
import type { Testbed } from '../testbed/testbed.js';

const IMAGE = join(PROJECT, 'cache/guest-disk');
export const PGBENCH = '/usr/lib/postgresql/15/bin/pgbench';
export const PSQL = '/usr/lib/postgresql/15/bin/psql';
const CLIENTS = 4;
const MARGIN_MS = 60_000;

/** Debian ships pgbench with the PostgreSQL server. To avoid installing a server, use the copy in the guest's image. */
export async function clientRoot({ run }: Testbed): Promise<string> {
  const root = join(run, 'pgbench');
  if (existsSync(root)) return root;
  const archive = (await readdir(IMAGE)).find((name) => /^base-.*\.tar$/.test(name));
  if (archive === undefined) throw new Error(`${IMAGE} has no base archive; run test/guests/disk/build.sh`);
  await mkdir(root);
  const members = ['./etc', './lib', './lib64', './usr/lib64', './usr/lib/x86_64-linux-gnu'];
  await execa('tar', [
    '-C',
    root,
    '--exclude=libLLVM*',
    '-xf',
    join(IMAGE, archive),
    ...members,
    `.${PGBENCH}`,
    `.${PSQL}`,
  ]);
  return root;
}

/** Creates the tables and admits the client. */
export async function preparePgbench(testbed: Testbed, address: string): Promise<void> {
  await initializePgbench(testbed, address);
  await admitClient(testbed, address);
}

export async function admitClient(testbed: Testbed, address: string): Promise<void> {
  const admit = 'echo host all all samenet trust >>/var/lib/postgresql/data/pg_hba.conf';
  await inGuest(testbed, address, `${admit}; psql -U postgres -c 'SELECT pg_reload_conf()'`, 0);
}

/** Returns transactions per second, without the time to connect. */
export async function remotePgbench(testbed: Testbed, settings: Settings, address: string): Promise<number> {
  // An emulated guest completes only tens of transactions per second.
  const seconds = Math.max(3, Math.round(settings.measured_ms / 1000));
  const options = ['-h', address, '-U', 'postgres', '-n', '-c', CLIENTS, '-T', seconds, 'postgres'].map(
    String,
  );
  const command = ['chroot', await clientRoot(testbed), PGBENCH, ...options];
  return parsePgbench(await testbed.client.run(command, { timeout_ms: seconds * 1000 + MARGIN_MS }));
}
