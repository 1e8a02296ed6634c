// PostgreSQL with a table that fills 4 GiB of its shared buffers, and clients that update random rows.
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { counter, startClient, type Guest, type Program } from '../heavy/programs.js';
import { inGuest } from '../testbed/guest-shell.js';
import { DISK, type Machine } from '../testbed/machine.js';
import { PGBENCH, admitClient, clientRoot } from '../versus/pgbench.js';

const TABLE_MIB = 4096;
/** Each row has its own block of 8 KiB, because an emulated CPU would take many minutes to fill the blocks. */
const ROWS = TABLE_MIB * 128;
/** With a fill factor of 10%, a second row of this size does not fit into a block. */
const ROW_BYTES = 420;
const BUFFERS_MIB = TABLE_MIB + 64;
/** The server's other shared memory needs huge pages too. */
const HUGE_PAGES = (BUFFERS_MIB + 192) / 2;
const CLIENTS = 4;
const PSQL_PORT = 7023;
const FILL_TIMEOUT_MS = 600_000;
const DAY_S = 86_400;

export const POSTGRES_MACHINE: Machine = {
  ...DISK,
  name: 'pg',
  number: 70,
  memory_mib: TABLE_MIB + 1024,
  root_gib: 10,
};

/** The server writes no buffer to the disk during a run. Each commit still flushes the WAL. */
const CONFIGURATION = [
  `shared_buffers=${BUFFERS_MIB}MB`,
  'huge_pages=on',
  'checkpoint_timeout=1d',
  'max_wal_size=4GB',
  'bgwriter_lru_maxpages=0',
];

const RESTART = [
  `echo ${HUGE_PAGES} >/proc/sys/vm/nr_hugepages`,
  `printf '%s\\n' ${CONFIGURATION.join(' ')} >>/kemari/postgresql.conf`,
  'setpriv --reuid=postgres --regid=postgres --clear-groups pg_ctl -s -D /var/lib/postgresql/data -l /run/postgresql/log restart',
];

/** INSERT keeps the new blocks in the shared buffers, whereas COPY would use a small ring of them. */
const FILL = [
  'CREATE TABLE wide (id int, updates int, filler text) WITH (fillfactor = 10)',
  `INSERT INTO wide SELECT generate_series(1, ${ROWS}), 0, repeat('x', ${ROW_BYTES})`,
  'ALTER TABLE wide ADD PRIMARY KEY (id)',
  'CREATE EXTENSION pg_buffercache',
  "SELECT count(*) FROM pg_buffercache WHERE relfilenode = pg_relation_filenode('wide') AND relforknumber = 0",
];

/** With one row in each transaction, an emulated guest would spend most of its time on commits. */
const KEYS = Array.from({ length: 10 }, (_, index) => `key${index}`);
const UPDATE = [
  ...KEYS.map((key) => `\\set ${key} random(1, ${ROWS})`),
  `UPDATE wide SET updates = updates + 1 WHERE id IN (${KEYS.map((key) => `:${key}`).join(', ')});`,
].join('\n');

/** @throws if the shared buffers do not hold the whole table afterwards */
export async function fillPostgres({ testbed, address }: Guest): Promise<void> {
  await admitClient(testbed, address);
  const psql = `psql -U postgres -qAtX -v ON_ERROR_STOP=1 ${FILL.map((text) => `-c "${text}"`).join(' ')}`;
  const line = `{ ${[...RESTART, psql, 'sync'].join(' && ')}; } 2>&1 </dev/null`;
  const output = await inGuest(testbed, address, line, FILL_TIMEOUT_MS);
  if (output !== String(ROWS))
    throw new Error(
      `PostgreSQL at ${address} failed to cache ${ROWS} blocks of its table; it printed: ${output}`,
    );
}

/** The transaction ids count the transactions. */
export const UPDATES: Program = {
  isCalibrated: false,
  start: async ({ testbed, address }) => {
    const root = await clientRoot(testbed);
    await writeFile(join(root, 'update.sql'), UPDATE);
    const load = ['-n', '-M', 'prepared', '-f', '/update.sql', '-c', CLIENTS, '-T', DAY_S].map(String);
    const database = ['-h', address, '-U', 'postgres', 'postgres'];
    return startClient(testbed, 'pgbench', ['chroot', root, PGBENCH, ...load, ...database]);
  },
  counts: counter(PSQL_PORT, "SELECT 'transactions ' || pg_snapshot_xmax(pg_current_snapshot());"),
};
