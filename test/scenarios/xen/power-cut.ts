// Runs in dom0 and installs the packages that its arguments name.
// Cuts the power of the primary under Pacemaker, while one client writes to the guest's disk and another
// counts. Fails if a connection breaks or a write is lost. Prints its other observations as JSON, and progress to stderr.
import { mkdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import type { Finding } from '../../../src/doctor/finding.js';
import { isInHostVm } from '../../host-vm/host-vm.js';
import { configureFencing } from '../../lab/fencing.js';
import { ask } from '../../lab/kemari/guest-shell.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { publishSyncAddresses } from '../../lab/kemari/sync-network.js';
import { Lab } from '../../lab/lab.js';
import { domainsOf } from '../../lab/power/xen.js';
import { PROJECT } from '../../lab/project.js';
import { assertConnectionIntact } from '../../lab/traffic/answers.js';
import { Traffic } from '../../lab/traffic/traffic.js';
import { WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { SplitBrainDetector } from '../split-brain-detector.js';
import { createDisks, installInDom0 } from './hosts.js';

const SHELL_PORT = 7001;
const WAIT = { timeout_ms: 120_000, interval_ms: 250 };
/** Each reply needs a checkpoint, which takes the only CPU from the cluster. */
const PAUSE_S = 0.25;
/** Both nodes and the guest share one CPU. With the default of 100 ms, checkpoints would leave the guest no time to boot. */
const PARAMETERS = { disk_mode: 'replicated', epoch_age: '1s' };
const LOGS = join(PROJECT, 'cache/xen/logs');

function say(text: string): void {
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

async function countDomains(primary: string, secondary: string) {
  const { stdout } = await execa('xl', ['list']);
  return { primary: domainsOf(primary, stdout).length, secondary: domainsOf(secondary, stdout).length };
}

/** The verdicts of `kemari doctor` that concern Xen. Its other findings describe the emulated host. */
async function xenVerdicts(lab: Lab, node: string): Promise<string[]> {
  const { stdout } = await lab.exec(node, ['kemari', 'doctor', '--json']);
  const findings = JSON.parse(stdout) as Finding[];
  for (const { verdict, about, says } of findings) say(`doctor: ${verdict}: ${about}: ${says}`);
  const own = findings.filter(({ about }) => about.startsWith('Xen'));
  return own.map(({ verdict, about }) => `${about.replace(` on ${node}`, '')}: ${verdict}`);
}

async function scenario(lab: Lab): Promise<unknown> {
  const guest = new ProtectedGuest(lab);
  await Promise.all([configureFencing(lab), publishSyncAddresses(lab), createDisks(lab)]);
  say('creating the resource');
  await lab.node('n1').run(createCommand(RESOURCE, PARAMETERS));
  say('waiting for the guest');
  const primary = await protectedAfter(guest, 0);
  const secondary = guest.other(primary);
  const console_log = lab.onDisk(primary, `/var/log/kemari/${RESOURCE}.console`);
  await waitFor(
    'the guest to boot',
    async () => (await readFile(console_log, 'utf8')).includes('READY'),
    WAIT,
  );
  say(`the guest runs on ${primary}; starting the clients`);
  const traffic = await Traffic.start(lab, { interval_us: PAUSE_S * 1e6 });
  const writer = await WriteVerifier.open(lab, 'file', { pause_s: PAUSE_S });
  const progress = () => Promise.all([traffic.answered(3), writer.waitForEntries(3)]);
  await progress();
  const detector = await SplitBrainDetector.since(guest);
  const times = await timesProtected(guest);

  say(`cutting the power of ${primary} after ${writer.entries} writes`);
  await lab.power.crash(primary);
  const domains_after_power_cut = await countDomains(primary, secondary);
  await waitFor('the promotion', async () => (await guest.hotPromotions()) > 0, WAIT);
  await progress();
  say(`the guest answers on ${secondary}; waiting for ${primary} to rejoin`);
  await protectedAfter(guest, times);
  await progress();
  say(`protected again after ${writer.entries} writes`);

  await detector.check();
  assertConnectionIntact(await traffic.stop());
  await writer.close();
  const engine: { accel: string; suspend?: string } = await guest.engine(secondary);
  return {
    accel: engine.accel,
    suspend: engine.suspend,
    fenced: (await lab.events()).some(({ event, node }) => event === 'reboot-begin' && node === primary),
    cold_boots: await guest.coldBoots(),
    hot_promotions: await guest.hotPromotions(),
    // Device interrupts keep the counter going even if the guest has lost its timers.
    sleep: await ask(lab, SHELL_PORT, 'busybox sleep 1; echo awake'),
    doctor: await xenVerdicts(lab, secondary),
    domains_after_power_cut,
    domains_at_end: await countDomains(primary, secondary),
  };
}

/** Copies the logs into the checkout, because the host VM discards its own files when it stops. */
async function saveLogs(lab: Lab): Promise<void> {
  await rm(LOGS, { recursive: true, force: true });
  for (const node of lab.nodes) {
    await mkdir(join(LOGS, node), { recursive: true });
    await execa('cp', ['-R', lab.onDisk(node, '/var/log/.'), join(LOGS, node)], { reject: false });
  }
  say(`the nodes' logs are in ${LOGS}`);
}

if (!isInHostVm())
  throw new Error('this program changes /usr and /etc; run it with: npm run test:long -- xen');
say('installing Kemari');
await installInDom0(process.argv.slice(2));
say('starting the cluster');
const lab = await Lab.up({ xen: true });
try {
  console.log(JSON.stringify(await scenario(lab)));
} finally {
  await saveLogs(lab);
  await lab.down();
}
