// The last pass of the selftest for each emulator and accelerator. `kemari doctor` compares it with the host.
import { readFile } from 'node:fs/promises';
import { release, version } from 'node:os';
import { join } from 'node:path';
import * as v from 'valibot';
import { mkdirDurably, writeDurably } from '../common/durable-file.js';
import { stateRoot, type Environment } from '../common/paths.js';
import { queryVersion } from '../host/qemu.js';

const pass = v.object({
  emulator: v.string(),
  accel: v.string(),
  qemu: v.string(),
  kernel: v.string(),
  /** ISO 8601. */
  passed_at: v.string(),
});
export type Pass = v.InferOutput<typeof pass>;
export type Versions = Pick<Pass, 'qemu' | 'kernel'>;

/** No resource name starts with a dot. */
function recordPath(env: Environment): string {
  return join(stateRoot(env), '.selftest.json');
}

/** Both include the distribution's build. @throws AgentError missing-requirement if the emulator does not answer */
export async function currentVersions(emulator: string): Promise<Versions> {
  return { qemu: await queryVersion(emulator), kernel: `${release()} ${version()}` };
}

/** A missing or damaged record counts as empty. */
export async function readPasses(env: Environment): Promise<readonly Pass[]> {
  const json = await readFile(recordPath(env), 'utf8').catch(() => '');
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), v.array(pass)), json);
  return parsed.success ? parsed.output : [];
}

export function isSameSetup(one: Pick<Pass, 'emulator' | 'accel'>, other: typeof one): boolean {
  return one.emulator === other.emulator && one.accel === other.accel;
}

export async function recordPass(latest: Pass, env: Environment): Promise<void> {
  const others = (await readPasses(env)).filter((one) => !isSameSetup(one, latest));
  await mkdirDurably(stateRoot(env));
  await writeDurably(recordPath(env), `${JSON.stringify([...others, latest])}\n`, 0o644);
}
