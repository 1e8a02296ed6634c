// Makes every run with a guest a test of the dirty page tracker.
import { execa } from 'execa';

/** The environment of the suites and the chaos runs. A pass over the small guest takes about five seconds. */
export const FAST_SCRUB = { KEMARI_SCRUB_RATE: '32' };

/** Returns an error if an engine log below one of `folders` reports a wrong page. */
export async function findRamMismatch(folders: readonly string[]): Promise<Error | undefined> {
  const search = ['-rsaF', '-m3', '--include=*engine.log*', "the replica's RAM differed from the guest's"];
  const { stdout } = await execa('grep', [...search, ...folders], { reject: false, timeout: 30_000 });
  return stdout ? new Error(`the scrub found a wrong page:\n${stdout}`) : undefined;
}
