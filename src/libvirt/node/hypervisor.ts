import { messageOf } from '../../common/error.js';
import { pathsOf, type Environment } from '../../common/paths.js';
import { SerialQueue } from '../../common/serial-queue.js';
import { shutdownMode } from '../../actions/shutdown-mode.js';
import { EngineRefusal, withEngine, type EngineClient } from '../../engine/client.js';
import { queryInstalledQemu, type InstalledQemu } from '../../host/qemu.js';
import { recordedParameters } from '../../pacemaker/workarounds/parameter-record.js';
import { nodeName } from '../../pacemaker/tools.js';
import type { Domain } from '../domain.js';
import { LibvirtError, notSupported } from '../error.js';
import type { Hypervisor } from '../hypervisor.js';
import { awaitStopped, disable, enable, requireManaged, switchOver } from './cluster-control.js';
import { Inventory } from './inventory.js';
import { interfaceUsage, processUsage } from './proc.js';
import { sharingRecent } from './recent.js';
import { askGuestAgent, diskUsage, openConsole } from './sockets.js';
import { xenUsage } from './xen-usage.js';

/** The VMs of this node's cluster. */
export function nodeHypervisor(env: Environment): Hypervisor {
  const inventory = new Inventory(env);
  const agentRequests = new SerialQueue();
  let qemu: Promise<InstalledQemu> | undefined;
  const pathsFor = ({ resource }: Domain) => pathsOf(resource, env);
  const configuredMode = (domain: Domain) => shutdownMode(recordedParameters(pathsFor(domain).run_dir));
  const change = (work: () => Promise<void>) => work().finally(() => inventory.invalidate());
  const command = (domain: Domain, send: (engine: EngineClient) => Promise<void>) =>
    change(() => withEngine(pathsFor(domain).engine_socket, send));

  return {
    nodeName,
    qemu: () => (qemu ??= queryInstalledQemu()),
    domains: () => inventory.domains(),

    processUsage: sharingRecent((domain) =>
      domain.is_xen ? xenUsage(domain) : processUsage(domain.qemu_pid),
    ),
    diskUsage: sharingRecent((domain) => diskUsage(pathsFor(domain))),
    interfaceUsage: sharingRecent(({ interfaces }) => interfaceUsage(interfaces)),

    start: ({ resource }) => change(async () => enable(await requireManaged(resource))),
    shutDown: (domain, modes) =>
      change(async () => {
        const update = `pcs resource update ${domain.resource} shutdown_mode=${modes[0] ?? ''}`;
        if (!modes.includes(configuredMode(domain)))
          throw notSupported('a --mode that differs from shutdown_mode', `omit it, or run: ${update}`);
        await disable(await requireManaged(domain.resource));
      }),
    destroy: (domain) =>
      change(async () => {
        const vm = await requireManaged(domain.resource);
        // The power-off comes first. Pacemaker would otherwise hand the guest to the secondary for a graceful shutdown.
        await withEngine(pathsFor(domain).engine_socket, (engine) => engine.endGuest()).catch(
          (error: unknown) => {
            // The guest is parked, or has just left or powered off. The stop of the resource ends it.
            if (!(error instanceof EngineRefusal) || error.engine_code !== 'wrong-role') throw error;
          },
        );
        await disable(vm).catch((error: unknown) => {
          const why = `${domain.name} is off, but Pacemaker will boot it again (${messageOf(error)})`;
          throw new LibvirtError('failed', `${why}: run pcs resource disable ${vm.clone}`);
        });
        await awaitStopped(vm);
      }),
    migrate: ({ resource }, host) =>
      change(async () => switchOver(await requireManaged(resource), host, env)),
    reboot: (domain, modes) => {
      const mode = modes.length === 1 ? modes[0] : configuredMode(domain);
      return command(domain, (engine) => engine.rebootGuest(mode === 'agent'));
    },
    reset: (domain) => command(domain, (engine) => engine.resetGuest()),
    resize: (domain, target, bytes) => command(domain, (engine) => engine.resizeDisk(target, bytes)),
    changeMedium: (domain, target, path, force) =>
      command(domain, (engine) => engine.changeMedium(target, path, force)),

    openConsole: (domain) => openConsole(pathsFor(domain), domain.qemu_pid),
    // One request at a time, so that a client cannot fill the queue of the agent's socket.
    askGuestAgent: (domain, request, timeout_ms) =>
      agentRequests.run(() => askGuestAgent(pathsFor(domain), request, timeout_ms)),
  };
}
