// A test cluster whose nodes run libvirtd and reach each other with ssh.
import { afterAll, beforeEach, expect, onTestFailed } from 'vitest';
import { writeStory } from '../../chaos/timeline.js';
import { domainXml, type DiskOptions } from '../../lab/kemari/domain.js';
import { SYNC_KEY } from '../../lab/kemari/install.js';
import { openShell } from '../../lab/kemari/shell-session.js';
import type { Lab } from '../../lab/lab.js';
import { startLibvirtd } from '../../lab/libvirt.js';
import type { ExecResult } from '../../lab/place.js';
import { startSshd } from '../../lab/sshd.js';
import { ProtectedGuest, RESOURCE, type HostOptions } from '../protected-guest.js';

const COMMAND = { timeout_ms: 600_000 };

/** The nodes have no sync key yet. */
export async function startHosts(options: HostOptions = {}): Promise<ProtectedGuest> {
  const guest = await ProtectedGuest.hosts({ token_ms: 3000, ...options });
  const { lab } = guest;
  await startSshd(lab);
  for (const node of lab.nodes) {
    await lab.node(node).run(['rm', SYNC_KEY]);
    await startLibvirtd(lab.node(node));
  }
  return guest;
}

/** Stops the cluster after the last test. The tests are consecutive steps, so a failure skips the rest. */
export function useConsecutiveSteps(lab: () => Lab): void {
  let failed = false;
  afterAll(() => lab().down());
  beforeEach(({ skip }) => {
    skip(failed, 'an earlier step failed');
    const started_ms = Date.now();
    onTestFailed(async ({ task }) => {
      failed = true;
      const file = await writeStory(lab(), task.fullTestName, started_ms, task.result?.errors?.[0]);
      console.error(`the merged logs of the nodes are in ${file}`);
    });
  });
}

/** Runs a shell command, and logs its output. */
export async function shell(lab: Lab, node: string, line: string): Promise<ExecResult> {
  const result = await lab.exec(node, ['bash', '-c', line], COMMAND);
  console.log([`${node}# ${line}`, result.stderr, result.stdout].filter(Boolean).join('\n'));
  return result;
}

/** Like `shell`, for a command that must succeed. Returns its standard output. */
export async function succeed(lab: Lab, node: string, line: string): Promise<string> {
  const { exit_code, stdout, stderr } = await shell(lab, node, line);
  expect(exit_code, stderr).toBe(0);
  return stdout;
}

/** Who could start the guest: `kemari`, and each node whose libvirt has the domain. */
export async function owners(lab: Lab): Promise<string[]> {
  const cib = await lab.node('n1').run(['cibadmin', '--query', '--scope', 'resources']);
  const found = cib.includes('provider="kemari"') ? ['kemari'] : [];
  for (const node of lab.nodes) {
    const names = await lab.node(node).run(['virsh', '-c', 'qemu:///system', 'list', '--all', '--name']);
    if (names.split('\n').includes(RESOURCE)) found.push(node);
  }
  return found;
}

/** The small guest with a shell, under libvirt's software emulation. */
export function smallDomain(disk: DiskOptions, devices = ''): string {
  return domainXml({ disk })
    .replace("type='kvm'", "type='qemu'")
    .replace('</cmdline>', ' kemari.shell=1</cmdline>')
    .replace('</devices>', `${devices}</devices>`);
}

/** Runs one command in the guest, which must be on br0. */
export async function inGuest(lab: Lab, command: string): Promise<string> {
  const session = await openShell(lab);
  return await session.run(command).finally(() => session.close());
}

export async function writeOn(
  lab: Lab,
  node: string,
  path: string,
  text: string,
  mode = '644',
): Promise<void> {
  await lab
    .node(node)
    .run(['sh', '-c', 'mkdir -p "${0%/*}" && cat >"$0" && chmod "$1" "$0"', path, mode], { input: text });
}
