// Stalls hosts as an overloaded system disk does: no program starts, but the running processes continue.
import { randomUUID } from 'node:crypto';
import { lstat } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { execa } from 'execa';
import type { Lab } from './lab.js';
import { PROJECT } from './project.js';
import { waitFor } from './wait-for.js';

const FINALE_MS = 8_000;
const LIBRARY = '/usr/lib/stall.so';
/** A node with another distribution has no compiler, so this machine builds the library on the shared storage. */
const BUILT = '/srv/stall.so';
const INSTALL = `grep -qsx ${LIBRARY} /etc/ld.so.preload || { cp ${BUILT} ${LIBRARY} && echo ${LIBRARY} >>/etc/ld.so.preload; }`;

/** The OCF actions with which a stall can begin, each as a variable of its environment. */
const STALL_TRIGGERS = {
  'the level 20 monitor': 'OCF_CHECK_LEVEL=20',
  'the level 0 monitor': 'OCF_RESKEY_CRM_meta_interval=5000',
  "the secondary's monitor": 'OCF_RESKEY_CRM_meta_role=Unpromoted',
  'a reload': 'OCF_RESKEY_CRM_meta_name=reload-agent',
  // No variable marks a probe.
  'an action with a timeout of 11 s': 'OCF_RESKEY_CRM_meta_timeout=11000',
} as const;

export interface Stall {
  readonly nodes: readonly string[];
  readonly seconds: number;
  readonly from: keyof typeof STALL_TRIGGERS;
  /** Makes Pacemaker run that action. */
  readonly cause?: () => Promise<unknown>;
  /** Runs shortly before the end of the stall. */
  readonly finale?: () => Promise<unknown>;
}

/** Stalls the nodes from the next such action on any of them. Returns when the stall is over. */
export async function stall(lab: Lab, { nodes, seconds, from, cause, finale }: Stall): Promise<void> {
  const marker = `/srv/stall-${randomUUID()}`;
  const everywhere = (script: string) =>
    Promise.all(nodes.map((node) => lab.node(node).run(['sh', '-c', script])));
  const source = join(PROJECT, 'test/lab/node/stall.c');
  await execa('gcc', ['-std=gnu11', '-O2', '-shared', '-fPIC', '-o', lab.onDisk('', BUILT), source]);
  await everywhere(INSTALL);
  await everywhere(`echo ${seconds} ${marker} ${STALL_TRIGGERS[from]} >/run/stall`);
  const begins = waitFor(`a stall from ${from}`, () => lstat(lab.onDisk('', marker)), { timeout_ms: 90_000 });
  const lasts = begins.then(async () => {
    await Promise.all(nodes.map((node) => lab.note(node, `no program starts for ${seconds} s`)));
    await sleep(seconds * 1000 - FINALE_MS);
    await Promise.all([finale?.(), sleep(FINALE_MS)]);
  });
  await Promise.all([cause?.(), lasts]);
  await everywhere('rm /run/stall');
}
