// A power failure under Pacemaker, for programs that run in a host VM. Vitest itself would take minutes to start there.
import { mkdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { configureFencing } from '../lab/fencing.js';
import { ask } from '../lab/kemari/guest-shell.js';
import { createCommand, type Parameters } from '../lab/kemari/resource.js';
import { publishSyncAddresses } from '../lab/kemari/sync-network.js';
import { Lab } from '../lab/lab.js';
import { PROJECT } from '../lab/project.js';
import type { LabOptions } from '../lab/settings.js';
import { assertConnectionIntact } from '../lab/traffic/answers.js';
import { Traffic } from '../lab/traffic/traffic.js';
import { WriteVerifier } from '../lab/traffic/write-verifier.js';
import { waitFor } from '../lab/wait-for.js';
import { ProtectedGuest, RESOURCE } from './protected-guest.js';
import { SplitBrainDetector } from './split-brain-detector.js';

export const DISK = '/var/lib/vm1.img';
const SHELL_PORT = 7001;
const WAIT = { timeout_ms: 120_000, interval_ms: 250 };
/** Each reply needs a checkpoint, which takes the only CPU from the cluster. */
const PAUSE_S = 0.25;
/** Both nodes and the guest share one CPU. With the default of 100 ms, checkpoints would leave the guest no time to boot. */
const PARAMETERS = { epoch_age: '1s' };

export function say(text: string): void {
  console.error(`${process.uptime().toFixed(1).padStart(6)} s  ${text}`);
}

/** Counts how often the guest has become protected. Polling with commands would take most of the CPU. */
async function timesProtected(guest: ProtectedGuest): Promise<number> {
  return (await guest.supervisorLogs()).split('"state":"protected"').length - 1;
}

async function protectedAfter(guest: ProtectedGuest, times: number): Promise<string> {
  await waitFor('the initial sync', async () => (await timesProtected(guest)) > times, WAIT);
  return guest.protected();
}

/** Creates the resource, and returns its primary when the guest has booted. */
export async function bootGuest(
  guest: ProtectedGuest,
  parameters: Parameters,
  image = DISK,
): Promise<string> {
  const { lab } = guest;
  await Promise.all([configureFencing(lab), publishSyncAddresses(lab)]);
  // A node's overlay would copy a file of the host VM at the first write, and Kemari refuses a replaced image.
  for (const node of lab.nodes) await lab.node(node).run(['truncate', '-s', '16M', image]);
  say('creating the resource');
  await lab.node('n1').run(createCommand(RESOURCE, { ...PARAMETERS, ...parameters }));
  say('waiting for the guest');
  const primary = await protectedAfter(guest, 0);
  const console_log = lab.onDisk(primary, `/var/log/kemari/${RESOURCE}.console`);
  await waitFor(
    'the guest to boot',
    async () => (await readFile(console_log, 'utf8')).includes('READY'),
    WAIT,
  );
  return primary;
}

/**
 * Cuts the power of `primary`, while one client writes to the guest's disk and another counts. Fails if a connection breaks
 * or a write is lost. Returns its other observations when the guest is protected again.
 * @param observe runs right after the power failure
 */
export async function cutPower(
  guest: ProtectedGuest,
  primary: string,
  observe?: (writer: WriteVerifier) => Promise<object>,
): Promise<object> {
  const { lab } = guest;
  const secondary = guest.other(primary);
  say(`the guest runs on ${primary}; starting the clients`);
  const traffic = await Traffic.start(lab, { interval_us: PAUSE_S * 1e6 });
  const writer = await WriteVerifier.open(lab, 'file', { pause_s: PAUSE_S });
  const progress = () => Promise.all([traffic.answered(3), writer.waitForEntries(3)]);
  await progress();
  const detector = await SplitBrainDetector.since(guest);
  const times = await timesProtected(guest);
  const promotions = await guest.hotPromotions();

  say(`cutting the power of ${primary} after ${writer.entries} writes`);
  await lab.power.crash(primary);
  const observed = await observe?.(writer);
  await waitFor('the promotion', async () => (await guest.hotPromotions()) > promotions, WAIT);
  await progress();
  say(`the guest answers on ${secondary}; waiting for ${primary} to rejoin`);
  await protectedAfter(guest, times);
  await progress();
  say(`protected again after ${writer.entries} writes`);

  await detector.check();
  assertConnectionIntact(await traffic.stop());
  await writer.close();
  return {
    ...observed,
    fenced: (await lab.events()).some(({ event, node }) => event === 'reboot-begin' && node === primary),
    cold_boots: await guest.coldBoots(),
    hot_promotions: await guest.hotPromotions(),
    // Device interrupts keep the counter going even if the guest has lost its timers.
    sleep: await ask(lab, SHELL_PORT, 'busybox sleep 1; echo awake'),
  };
}

/** Copies the logs into the checkout, because the host VM discards its own files when it stops. */
async function saveLogs(lab: Lab, folder: string): Promise<void> {
  await rm(folder, { recursive: true, force: true });
  for (const node of lab.nodes) {
    await mkdir(join(folder, node), { recursive: true });
    await execa('cp', ['-R', lab.onDisk(node, '/var/log/.'), join(folder, node)], { reject: false });
  }
  say(`the nodes' logs are in ${folder}`);
}

/** Runs `scenario` on a new cluster, and prints its result as JSON. The nodes' logs go to cache/SUITE/logs. */
export async function report(
  suite: string,
  options: LabOptions,
  scenario: (guest: ProtectedGuest) => Promise<unknown>,
): Promise<void> {
  say('starting the cluster');
  const lab = await Lab.up(options);
  try {
    console.log(JSON.stringify(await scenario(new ProtectedGuest(lab))));
  } finally {
    await saveLogs(lab, join(PROJECT, 'cache', suite, 'logs'));
    await lab.down();
  }
}
