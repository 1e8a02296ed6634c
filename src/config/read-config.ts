import { constants } from 'node:fs';
import { open } from 'node:fs/promises';
import { AgentError, messageOf, systemCodeOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import { decodeXml } from '../common/xml.js';
import { parseDomain, requireVm, type Allowed, type DomainReport } from '../domain/read-domain.js';
import type { Vm } from '../domain/vm.js';
import { hostProbes, type HostProbes } from '../host/probes.js';
import { resolveForCheck, resolveForStart } from '../resolve/resolve-domain.js';

/** @throws AgentError bad-config if the path is unreadable, not a regular file, or too large. */
export async function readConfigFile(path: string): Promise<string> {
  let file;
  try {
    // Without O_NONBLOCK, opening a FIFO blocks until it has a writer.
    file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
  } catch (error) {
    const why =
      systemCodeOf(error) === 'ENOENT'
        ? 'does not exist'
        : `cannot be read (${systemCodeOf(error) ?? messageOf(error)})`;
    throw new AgentError(
      'bad-config',
      `${path} ${why}: put the VM's libvirt domain XML there, on every node`,
      { cause: error },
    );
  }
  try {
    const stat = await file.stat();
    if (!stat.isFile())
      throw new AgentError('bad-config', `${path} is not a file: name the VM's libvirt domain XML`);
    if (stat.size > limits.config_bytes) {
      throw new AgentError(
        'bad-config',
        `${path} has ${stat.size} bytes: a domain XML has at most ${limits.config_bytes}`,
      );
    }
    return decodeXml(await file.readFile());
  } finally {
    await file.close();
  }
}

/**
 * Reads a domain XML file and resolves its host-dependent settings in memory. This may run QEMU, so the monitor
 * action must not call it.
 *
 * @throws AgentError bad-config if the file is unreadable or malformed.
 */
export async function inspectConfig(
  path: string,
  allowed: Allowed,
  host: HostProbes = hostProbes(),
): Promise<DomainReport> {
  return await resolveForStart(parseDomain(await readConfigFile(path), path), allowed, host);
}

/** Like {@link inspectConfig}. @throws AgentError bad-config with the first refusal. */
export async function readVm(path: string, allowed: Allowed): Promise<Vm> {
  return requireVm(await inspectConfig(path, allowed), path);
}

/**
 * Like {@link readVm}, but also reads the headers of qcow2 images.
 *
 * @throws AgentError bad-config with the first refusal, or missing-requirement if a base image is missing.
 */
export async function readVerifiedVm(path: string, allowed: Allowed): Promise<Vm> {
  const report = await resolveForCheck(parseDomain(await readConfigFile(path), path), allowed, hostProbes());
  const vm = requireVm(report, path);
  const missing = report.chains.flatMap((chain) => chain.missing ?? []);
  if (missing.length > 0) throw new AgentError('missing-requirement', missing.join('; '));
  return vm;
}
