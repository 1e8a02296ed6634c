// A node loses one file that the VM uses. If `kemari status --check` reports that, the administrator repairs the loss.
// Otherwise the file stays away until the cluster has restarted; see restart.ts.
import { createHash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { waitFor } from '../../lab/wait-for.js';
import type { Side } from '../fault.js';
import { IMAGE } from '../guest.js';
import { ask, type Refusal } from '../status-check.js';
import { WAIT, cloneOf, pcs, run, settle, type Action, type AdminContext } from './action.js';
import { stateDirectoryOf, usedFiles } from './used-files.js';

/** The time that Kemari may take to report a missing file. */
const HAZARD_MS = 60_000;
const POLL_MS = 3000;
/** Stands for the administrator's backup, or for the copy on the other node. */
const BACKUP = '/srv/lost-file';

/** Returns as soon as the check fails on every node. Returns undefined if it still passes after `HAZARD_MS`. */
async function awaitRefusal({ guest }: AdminContext): Promise<Refusal | undefined> {
  const deadline_ms = Date.now() + HAZARD_MS;
  for (;;) {
    await sleep(POLL_MS);
    const is_last = Date.now() >= deadline_ms;
    const answer = await ask(guest);
    if ('refusal' in answer) return answer;
    if (is_last) return undefined;
  }
}

/** The guest and Kemari write these files, so the administrator must not restore an old copy. */
const isData = (path: string): boolean => path === IMAGE || path.endsWith('.tpm');
const isState = ({ guest }: AdminContext, path: string): boolean =>
  path.startsWith(`${stateDirectoryOf(guest)}/`);

/** Follows "Move or replace a replicated disk" in docs/storage.md. `work` runs while the node has no instance. */
async function withoutInstance(context: AdminContext, work: () => Promise<unknown>): Promise<void> {
  const { guest, shell } = context;
  const peer = guest.other(shell);
  const isSafe = async () => {
    const primary = await guest.primary();
    return primary === peer || (await guest.engine(primary)).state === 'protected';
  };
  await waitFor(`${peer} to have the guest or a replica`, isSafe, WAIT);
  await pcs(context, `resource ban ${cloneOf(context)} ${shell}`);
  await run(context, 'crm_resource', '--wait');
  await work();
  await pcs(context, `resource clear ${cloneOf(context)} ${shell}`);
}

async function createBlankImage(context: AdminContext): Promise<void> {
  const { guest, shell } = context;
  const peer = guest.lab.node(guest.other(shell));
  const info = await peer.run(['qemu-img', 'info', '--force-share', '--output=json', IMAGE]);
  const { format, 'virtual-size': bytes } = JSON.parse(info) as { format: string; 'virtual-size': number };
  await run(context, 'qemu-img', 'create', '-f', format, IMAGE, String(bytes));
}

const putBack = (context: AdminContext, path: string): Promise<string> =>
  run(context, 'cp', '-a', '--no-clobber', BACKUP, path);

/** Runs the printed command, if a remedy has one. Otherwise follows the manual. */
async function repair(context: AdminContext, path: string, { remedies }: Refusal): Promise<void> {
  const { guest, shell } = context;
  const [, node, line] = remedies.map((remedy) => /run on (\w+): (.*)$/.exec(remedy)).find(Boolean) ?? [];
  if (!isData(path) && !isState(context, path)) await putBack(context, path);
  else if (node !== undefined && line !== undefined)
    await run({ ...context, shell: node }, 'bash', '-ec', line);
  else await withoutInstance(context, async () => path === IMAGE && createBlankImage(context));
  await settle(context);
  if ((await guest.lab.status(shell)).failures.length > 0)
    await pcs(context, `resource cleanup ${guest.resource}`);
}

/**
 * @param turn selects the file. Consecutive turns lose every file once, in an order that `seed` determines.
 */
export function fileLoss(side: Side, seed: number, turn: number): Action {
  const rank = (path: string): string => createHash('sha256').update(`${seed} ${side} ${path}`).digest('hex');
  return {
    name: `loss of a file of the ${side}, turn ${turn}`,
    then: 'either',
    begin: async (given) => {
      const context = { ...given, shell: given[side] };
      const files = await usedFiles(context, context.shell);
      const path =
        files.toSorted((one, other) => rank(one).localeCompare(rank(other)))[turn % files.length] ?? '';
      const has_backup = !isData(path) && !isState(context, path);
      console.log(`        ${context.shell} loses ${path}, one of ${files.length} files`);
      if (has_backup) await run(context, 'cp', '-a', '--remove-destination', path, BACKUP);
      await run(context, 'rm', path);
      const refusal = await awaitRefusal(context);
      context.recordCheck(refusal?.refusal ?? null);
      if (refusal !== undefined) await repair(context, path, refusal);
      else if (has_backup) context.afterRestart(() => putBack(context, path));
    },
  };
}
