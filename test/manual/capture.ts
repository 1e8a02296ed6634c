// Runs commands on a test cluster like the tutorial's, and writes their output into the manual. See capture.sh.
//
// The line `<!-- output of kemari NAME: test/manual/capture.sh -->` in a page marks the place of each sample.
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setUpWitnesses } from '../lab/kemari/witness.js';
import { startPcsd } from '../lab/pcsd.js';
import type { Place } from '../lab/place.js';
import { PROJECT } from '../lab/project.js';
import { loadThresholdApplied } from '../lab/throttle.js';
import { Traffic } from '../lab/traffic/traffic.js';
import { waitFor } from '../lab/wait-for.js';
import { installRemoteShell, RSH_OPTION, withRemoteShell } from '../scenarios/operations/remote-shell.js';
import { ProtectedGuest } from '../scenarios/protected-guest.js';

const PAGES = {
  tune: 'docs/reference/failover.md',
  status: 'docs/monitoring.md',
  doctor: 'docs/monitoring.md',
  top: 'docs/monitoring.md',
  drill: 'docs/operations.md',
  backup: 'docs/backup.md',
  resize: 'docs/changes.md',
  'status with a fault': 'docs/troubleshooting.md',
} as const;
type Command = keyof typeof PAGES;

const DISK = '/var/lib/vm1.img';
const WAIT = { timeout_ms: 300_000, interval_ms: 1000 };

/** Returns the prompt and the output, as a terminal shows them. `hidden` arguments do not appear after the prompt. */
async function transcript(node: Place, line: string, hidden: readonly string[] = []): Promise<string> {
  return `${node.name}# ${line}\n${await node.run(['sh', '-c', `${line} "$@" 2>&1`, 'sh', ...hidden], WAIT)}`;
}

/** Returns the screen of `kemari top` once its graphs are full. */
async function topScreen(node: Place): Promise<string> {
  await node.run(['tmux', '-u', 'new-session', '-d', '-x', '80', '-y', '24', 'kemari top']);
  const fullScreen = async (): Promise<string | false> => {
    const screen = await node.run(['tmux', '-u', 'capture-pane', '-p']);
    return /link .*[▁-█]{40} max/.test(screen) && screen;
  };
  const screen = await waitFor('the graphs of kemari top', fullScreen, WAIT);
  await node.run(['tmux', 'send-keys', 'q']);
  return screen;
}

/** @throws if a command fails, so that the manual never shows an unhealthy cluster */
async function capture(guest: ProtectedGuest): Promise<Record<Command, string>> {
  const { lab } = guest;
  await Promise.all([setUpWitnesses(lab), startPcsd(lab), installRemoteShell(guest)]);
  for (const name of lab.nodes) await lab.node(name).run(['truncate', '-s', '1G', DISK]);
  await guest.create({ disk: { source: DISK } }, { disk_mode: 'replicated' });
  const primary = lab.node(await guest.protected());
  await primary.run(['kemari', 'selftest'], WAIT);

  const tune = await transcript(primary, 'kemari tune');
  await primary.run(['kemari', 'tune', '--apply'], WAIT);
  await loadThresholdApplied(lab);
  const { secondary } = await guest.armed();

  const traffic = await Traffic.start(lab, { interval_us: 10_000 });
  const top = await topScreen(primary);
  const status = await transcript(primary, 'kemari status');
  const doctor = await transcript(primary, 'kemari doctor');
  const backup = await transcript(primary, 'kemari backup vm1 /srv/monday');
  const resize = await transcript(primary, 'kemari resize vm1 vda 2G');
  await lab.idle(primary.name);
  const drill = await withRemoteShell(guest, secondary, () =>
    transcript(primary, 'kemari drill vm1 --yes', RSH_OPTION),
  );
  await traffic.stop();
  const other = guest.other(await guest.protected());
  await primary.run(['pcs', 'node', 'standby', other, '--wait'], WAIT);
  await guest.state(guest.other(other), ['solo']);
  const fault = await transcript(lab.node(guest.other(other)), 'kemari status vm1');
  return { tune, status, doctor, top, drill, backup, resize, 'status with a fault': fault };
}

/** Replaces the code block after the command's marker, or adds one. */
async function writeSample(command: Command, sample: string): Promise<void> {
  const path = join(PROJECT, PAGES[command]);
  const marker = `<!-- output of kemari ${command}: test/manual/capture.sh -->\n`;
  const [before = '', after] = (await readFile(path, 'utf8')).split(marker);
  if (after === undefined) throw new Error(`${PAGES[command]} has no marker: add the line ${marker}`);
  // The tutorial's test runs the commands of `console` blocks, so a sample is a `text` block.
  const block = `\`\`\`text\n${sample.trimEnd()}\n\`\`\`\n`;
  await writeFile(path, before + marker + block + after.replace(/^```text\n[^]*?\n```\n/, ''));
  console.log(`updated the output of kemari ${command} in ${PAGES[command]}`);
}

const guest = await ProtectedGuest.hosts({ default_timers: true, qdevice: true });
const samples = await capture(guest).finally(() => guest.lab.down());
for (const command of Object.keys(PAGES) as Command[]) await writeSample(command, samples[command]);
