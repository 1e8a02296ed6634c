// The PostgreSQL loads. psql runs on the client.
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { inGuest } from '../testbed/guest-shell.js';
import type { Testbed } from '../testbed/testbed.js';
import { PSQL, admitClient, clientRoot } from '../versus/pgbench.js';
import { MIB, type BulkGuest, type Data, type Transfer } from './guest.js';

export type DatabaseLoad = 'pg-scan' | 'pg-load';
export const DATABASE_MEMORY_MIB = 256;

/** Four rows fill a page. With short rows, the emulated CPU would limit the rate. */
const ROW_BYTES = 2000;
const [ROWS, BATCH_BYTES] = [16_384, 32 * MIB];
/** The scanned table exceeds the guest's RAM. */
const BATCHES = (DATABASE_MEMORY_MIB * MIB) / BATCH_BYTES + 1;
const TIMEOUT_MS = 180_000;

/** Splits `data` into rows with one column, in the binary format of COPY. */
function copyFile(data: Buffer): Buffer {
  const head = Buffer.alloc(6);
  head.writeInt16BE(1);
  head.writeInt32BE(ROW_BYTES, 2);
  const rows = Array.from({ length: ROWS }, (_, row) => [
    head,
    data.subarray(row * ROW_BYTES, (row + 1) * ROW_BYTES),
  ]);
  const signature = Buffer.from('PGCOPY\n\xff\r\n\0', 'latin1');
  return Buffer.concat([signature, Buffer.alloc(8), ...rows.flat(), Buffer.from([0xff, 0xff])]);
}

export async function prepareDatabase(
  testbed: Testbed,
  source: BulkGuest,
  address: string,
  load: DatabaseLoad,
  data: Data,
): Promise<Transfer> {
  const root = await clientRoot(testbed);
  const psql = (...commands: string[]): Promise<string> => {
    const options = ['-h', address, '-U', 'postgres', '-qAtX', '-v', 'ON_ERROR_STOP=1'];
    const command = ['chroot', root, PSQL, ...options, ...commands.flatMap((text) => ['-c', text])];
    return testbed.client.run(command, { timeout_ms: TIMEOUT_MS });
  };
  const timed = async (work: () => Promise<unknown>): Promise<number> => {
    const begin_ms = performance.now();
    await work();
    return (performance.now() - begin_ms) / 1000;
  };
  const count = async (table: string, rows: number): Promise<void> => {
    const found = await psql(`SELECT count(*) FROM ${table}`);
    if (found !== String(rows))
      throw new Error(`the table ${table} on ${address} has ${found} rows, not ${rows}`);
  };
  await admitClient(testbed, address);
  await writeFile(join(root, 'rows'), copyFile(await source.sample(data, ROWS * ROW_BYTES)));
  if (load === 'pg-load') {
    await psql('DROP TABLE IF EXISTS loaded', 'CREATE TABLE loaded (data bytea)', 'CHECKPOINT');
    return {
      bytes: BATCH_BYTES,
      run: () => timed(() => psql('\\copy loaded FROM /rows (FORMAT binary)', 'CHECKPOINT')),
      verify: () => count('loaded', ROWS),
    };
  }
  // The disk has room for one such table, without its WAL. A reboot empties the table.
  const table = `scanned_${data}`;
  if (!Number(await psql(`SELECT pg_relation_size(to_regclass('${table}'))`))) {
    // The first scan would rewrite rows that are not frozen.
    const batches = Array<string>(BATCHES).fill(`\\copy ${table} FROM /rows (FORMAT binary, FREEZE)`);
    const create = `CREATE UNLOGGED TABLE ${table} (data bytea)`;
    await psql('DROP TABLE IF EXISTS scanned_random, scanned_text', 'CHECKPOINT');
    await psql('BEGIN', create, ...batches, 'COMMIT');
    await inGuest(testbed, address, 'sync', 0);
  }
  return {
    bytes: BATCHES * BATCH_BYTES,
    run: () => timed(() => count(table, BATCHES * ROWS)),
    // The scan has checked its own result.
    verify: () => Promise.resolve(),
  };
}
