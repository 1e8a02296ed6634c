// Runs `kemari-engine merge-journal`. native/src/guest/qemu/offline_merge.rs describes the dialogue.
import { mkdir } from 'node:fs/promises';
import { createInterface } from 'node:readline';
import { execa } from 'execa';
import * as v from 'valibot';
import { libraryDir, runRoot } from '../common/paths.js';
import { locateStores, withStores } from '../config/device-store.js';
import { translate, type EngineSpec } from '../config/engine-spec.js';
import { requireOwnDisks } from '../ownership/find-owner.js';
import { failureReport, mergeReport, type JournalReport } from '../state/journal-attributes.js';
import { engineOf, type ConfiguredVm } from './configured-vm.js';

const progress = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({ pending_batches: v.number(), error: v.nullable(v.string()) }),
);

export interface MergeProcess {
  /** `is_merging` is false once the process has failed. */
  report(): JournalReport;
  /** Ends the merge after its current batch. A later merge continues there. */
  end(): Promise<void>;
}

export async function startMerge(vm: ConfiguredVm): Promise<MergeProcess> {
  const { paths, env, node } = vm;
  await requireOwnDisks({ ...vm, resource: paths.resource }, vm.vm);
  const folder = `${runRoot(env)}/.${paths.resource}.merge`;
  await mkdir(folder, { recursive: true, mode: 0o700 });
  const spec = await specOfSharedDisks(vm, folder);
  const child = execa(engineOf(vm), ['merge-journal', paths.journal], {
    reject: false,
    buffer: { stdout: false },
    // The process exits at the end of its input, and closes the images first.
    cleanup: false,
  });
  child.stdin.on('error', () => undefined);
  child.stdin.write(`${JSON.stringify(spec)}\n`);
  let report = mergeReport(node);
  createInterface({ input: child.stdout }).on('line', (line) => {
    const parsed = v.safeParse(progress, line);
    if (parsed.success) report = mergeReport(node, parsed.output);
  });
  const ended = child.then(({ failed, stderr, signal, code }) => {
    if (failed)
      report = failureReport(
        node,
        stderr || `${engineOf(vm)} has failed (${signal ?? code ?? 'no message'})`,
      );
  });
  return {
    report: () => report,
    async end() {
      child.stdin.end();
      await ended;
    },
  };
}

/** The merge opens no sync link and has no supervisor. */
async function specOfSharedDisks(
  { vm, values, node, paths, env }: ConfiguredVm,
  run_dir: string,
): Promise<EngineSpec> {
  const ends = { listen: { address: '127.0.0.1', port: 1 }, peers: [] };
  const plain = translate({ vm, values, node, ends, supervisor: [] }, { ...paths, run_dir }, libraryDir(env));
  const { machine, ...spec } = withStores(plain, await locateStores(vm, values), paths.state_dir);
  const disks = machine.disks.filter(({ read_only, marks }) => !read_only && marks === null);
  return { ...spec, machine: { ...machine, disks } };
}
