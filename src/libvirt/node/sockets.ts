// Uses the engine's sockets for the disk counters, the console and the guest agent. None of them involves the data thread's
// command queue.
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import * as v from 'valibot';
import { AgentError, messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { LineChannel } from '../../common/line-channel.js';
import type { Message } from '../../common/message.js';
import type { ResourcePaths } from '../../common/paths.js';
import { printable } from '../../common/printable.js';
import { readSpec } from '../../state/launch.js';
import { readRunningDefinition } from '../../state/running-definition.js';
import { GuestAgent } from '../../supervisor/freeze/guest-agent.js';
import { LibvirtError } from '../error.js';
import type { DiskUsage } from '../hypervisor.js';

const count = v.number();
const usageReply = v.object({
  ok: v.array(
    v.object({ capacity_bytes: count, reads: count, read_bytes: count, writes: count, written_bytes: count }),
  ),
});

/** Empty if the engine has no disks, or has just changed its role. */
export async function diskUsage(paths: ResourcePaths): Promise<Map<string, DiskUsage>> {
  const names = (await readRunningDefinition(paths))?.disks ?? [];
  if (names.length === 0) return new Map();
  let channel: LineChannel | undefined;
  try {
    channel = await LineChannel.open(`${paths.run_dir}/disks.sock`, 'the engine', limits.status_ms);
    const { ok } = v.parse(usageReply, await channel.request({ command: 'usage' }, limits.status_ms));
    // The UEFI variable store follows the disks.
    return new Map(ok.slice(0, names.length).map((usage, number) => [names[number] ?? '', usage]));
  } catch {
    return new Map();
  } finally {
    channel?.close();
  }
}

export async function openConsole({ run_dir, resource }: ResourcePaths, qemuPid: number): Promise<Socket> {
  const socket = connect(`${run_dir}/console-${qemuPid}.sock`);
  await once(socket, 'connect').catch((error: unknown) => {
    const message = `failed to open the console of ${resource} (${messageOf(error)}): see kemari status`;
    throw new LibvirtError('failed', message);
  });
  return socket;
}

export async function askGuestAgent(
  paths: ResourcePaths,
  request: Message,
  timeoutMs: number,
): Promise<unknown> {
  const { resource } = paths;
  const socket = (await readSpec(paths)).machine.guest_agent?.socket;
  if (socket === undefined) {
    const message = `${resource} has no guest agent: add the channel org.qemu.guest_agent.0 to its domain XML`;
    throw new LibvirtError('agent-silent', message);
  }
  let agent: GuestAgent | undefined;
  try {
    agent = await GuestAgent.open(socket, Math.min(timeoutMs, limits.status_ms));
    return await agent.run(request, timeoutMs);
  } catch (error) {
    // The message may quote the guest.
    const why = printable(messageOf(error));
    if (error instanceof AgentError && error.code === 'refused') throw new LibvirtError('failed', why);
    throw new LibvirtError('agent-silent', `${why}: check that qemu-guest-agent runs in ${resource}`);
  } finally {
    agent?.close();
  }
}
