// Runs every command of docs/getting-started.md, and compares the output that the page shows. The tests are consecutive steps.
//
// The hosts differ from the page's in these ways:
// - The fence agent is that of the test cluster. This is the only change to a command.
// - Debian's packages are already installed, and the test cluster stands in for Debian's sample cluster.
// - A script replaces systemctl. After its fencing, a node gets its bridge and its cluster from boot.sh.
// - The guest runs under software emulation, and is on br0 before the adoption.
import { randomUUID } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFailed, test } from 'vitest';
import { writeStory } from '../../chaos/timeline.js';
import { Lab } from '../../lab/lab.js';
import { startLibvirtd } from '../../lab/libvirt.js';
import { nodeNumber } from '../../lab/networks.js';
import { PROJECT } from '../../lab/project.js';
import { readInventory, type Inventory } from '../libvirt/inventory.js';
import { readBootId, waitForBoot } from '../libvirt/ssh.js';
import { readStoredChecksum, SshStream } from '../libvirt/stream.js';
import { virtInstallCommand } from '../libvirt/virt-install.js';
import { VERSION } from '../packages/workspace.js';
import { ProtectedGuest } from '../protected-guest.js';
import { SplitBrainDetector } from '../split-brain-detector.js';
import { outputPattern, readSteps, type Step } from './transcript.js';

const HOSTS: Readonly<Record<string, readonly string[]>> = {
  n1: ['n1'],
  n2: ['n2'],
  qnetd: ['n3'],
  nodes: ['n1', 'n2'],
  all: ['n1', 'n2', 'n3'],
};
const HOME = '/var/home';
const DISK = '/var/lib/libvirt/images/vm1.qcow2';
const PAGE_FENCE_DEVICE = /fence_apc_snmp .*/;
const LAB_FENCE_DEVICE = "fence_lab pcmk_host_list='n1 n2'";
/** These commands ask only on a terminal. The password prompts would discard early input on one. */
const NEEDS_TERMINAL = /^kemari (?:adopt|drill|release) /;
const PASSWORD = randomUUID();
/** What the reader types after a command that begins with these words. */
const ANSWERS: Readonly<Record<string, string>> = {
  'apt install': 'y\n',
  passwd: `${PASSWORD}\n${PASSWORD}\n`,
  'pcs host auth': `${PASSWORD}\n`,
  'kemari adopt': 'y\n',
  'kemari drill': 'y\n',
  'kemari release': 'y\n',
};
/** Corosync's default. It determines how long a fenced node stays off. */
const TOKEN_MS = 3000;
/** Exceeds the drill's own limit. */
const COMMAND_TIMEOUT_MS = 960_000;

const remaining = readSteps(await readFile(join(PROJECT, 'docs/getting-started.md'), 'utf8'));
let lab: Lab;
let guest: ProtectedGuest;
let failed = false;

async function runOn(host: string, step: Step): Promise<void> {
  const command = step.command.replace(PAGE_FENCE_DEVICE, LAB_FENCE_DEVICE);
  const input = Object.entries(ANSWERS).find(([words]) => command.startsWith(words))?.[1] ?? '';
  const shell = NEEDS_TERMINAL.test(command)
    ? ['script', '-qec', command, '/dev/null']
    : ['bash', '-ec', `exec 2>&1\n${command}`];
  const { exit_code, stdout } = await lab.exec(host, ['env', `--chdir=${HOME}`, `HOME=${HOME}`, ...shell], {
    input,
    timeout_ms: COMMAND_TIMEOUT_MS,
  });
  const transcript = `${host}# ${command}\n${stdout}\n`;
  console.log(transcript);
  expect(exit_code, transcript).toBe(0);
  expect(stdout, transcript).toMatch(outputPattern(step));
}

/** Runs the page's next commands, and stops before the one that begins with `words`. Without them, runs all. */
async function followUntil(words?: string): Promise<void> {
  const count =
    words === undefined ? remaining.length : remaining.findIndex(({ command }) => command.startsWith(words));
  if (count < 1) throw new Error(`the page has no further commands before "${words ?? 'its end'}"`);
  for (const step of remaining.splice(0, count)) {
    const hosts = HOSTS[step.prompt];
    if (!hosts) throw new Error(`the page has the unknown prompt ${step.prompt}#`);
    for (const host of hosts) await runOn(host, step);
  }
}

/** A reader takes a few seconds between two commands, in which the pair arms and Pacemaker finishes. */
async function letClusterSettle(): Promise<void> {
  await guest.armed();
  await lab.idle('n1');
}

beforeAll(async () => {
  await execa('bash', ['packaging/build/package.sh', 'deb'], { cwd: PROJECT });
  lab = await Lab.up({ spare_nodes: 1, token_ms: TOKEN_MS });
  guest = new ProtectedGuest(lab);
  await lab.node('n1').run(['ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-f', '/srv/id_ed25519']);
  const prepare = '/run/project/test/scenarios/tutorial/prepare-host.sh';
  const packages = ['kemari', 'kemari-witness'].map((one) => `/run/project/dist/${one}_${VERSION}_amd64.deb`);
  for (const host of lab.machines)
    await lab.node(host).run([prepare, String(nodeNumber(host)), HOME, ...packages]);
});
afterAll(() => lab.down());
beforeEach(({ skip }) => {
  skip(failed, 'an earlier step failed');
  const started_ms = Date.now();
  onTestFailed(async ({ task }) => {
    failed = true;
    const file = await writeStory(lab, task.fullTestName, started_ms, task.result?.errors?.[0]);
    console.error(`the merged logs of the nodes are in ${file}`);
  });
});

describe('the tutorial', { timeout: 1_800_000 }, () => {
  let inventory: Inventory;
  let checksum: string;

  test('creates a cluster with fencing, a third machine and a bridge', async () => {
    await followUntil('kemari selftest');
    const configuration = await lab.node('n2').run(['cat', '/etc/corosync/corosync.conf']);
    expect(configuration).toMatch(/cluster_name: vms\n[^]*host: qnetd\n/);
  });

  test('passes the selftest on both nodes', async () => {
    await followUntil('kemari adopt');
  });

  test('protects a libvirt guest, which keeps its device names', async () => {
    const n1 = lab.node('n1');
    await n1.run(['install', '-D', '-m', '600', '/run/project/cache/guest-libvirt/disk.qcow2', DISK]);
    await n1.run(['qemu-img', 'resize', DISK, '20G']);
    await startLibvirtd(n1);
    await n1.run(virtInstallCommand('BIOS', DISK));
    await waitForBoot(lab);
    inventory = await readInventory(lab);

    const boot_id = await readBootId(lab);
    await followUntil('kemari tune');
    await waitForBoot(lab, boot_id);
    expect(await readInventory(lab)).toEqual(inventory);
  });

  test('keeps one SSH session through the tuning and both drills', async () => {
    const stream = await SshStream.open(lab);
    await stream.waitForProgress();
    const detector = await SplitBrainDetector.since(guest);
    for (const next of ['kemari doctor', 'kemari drill vm1 --fence', 'kemari release']) {
      await followUntil(next);
      await stream.waitForProgress();
      await letClusterSettle();
    }
    const { exit_code, sent, echoed } = await stream.close();
    expect({ exit_code, echoed }).toEqual({ exit_code: 0, echoed: sent });
    checksum = sent;
    await detector.check();
    expect(await lab.events()).toContainEqual(expect.objectContaining({ event: 'off', node: 'n2' }));
    expect(await guest.coldBoots()).toBe(1);
  });

  test('returns the guest to libvirt with its data', async () => {
    // The drill has rebooted n2.
    await lab.node('n2').run(['/run/project/test/scenarios/tutorial/start-sshd.sh']);
    const boot_id = await readBootId(lab);
    await followUntil();
    await waitForBoot(lab, boot_id);
    expect(await readStoredChecksum(lab)).toBe(checksum);
    expect(await readInventory(lab)).toEqual(inventory);
    const configuration = await lab.node('n1').run(['cibadmin', '--query', '--scope', 'configuration']);
    expect(configuration).not.toContain('vm1-clone');
  });
});
