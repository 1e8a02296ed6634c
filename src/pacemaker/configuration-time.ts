import { stat } from 'node:fs/promises';

/** Pacemaker replaces this file after each change of the configuration. */
export const CIB_FILE = '/var/lib/pacemaker/cib/cib.xml';

/** When the configuration last changed, in Unix milliseconds. It needs no process. Undefined if the file is unreadable. */
export async function configurationTime(): Promise<number | undefined> {
  return (await stat(CIB_FILE).catch(() => undefined))?.mtimeMs;
}
