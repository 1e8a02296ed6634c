import type { GuestsService } from '../host/libvirt-guests.js';
import type { Finding } from './finding.js';

/** Reports a libvirt-guests.service that connects to Kemari. Pure. */
export function examineLibvirtGuests(node: string, service: GuestsService | undefined): readonly Finding[] {
  const own = service?.uris.filter((uri) => uri.includes('kemari/libvirt-server')) ?? [];
  if (!service || own.length === 0) return [];
  // The server recognizes the service by its control group, which an SSH login does not pass on.
  const isAdmitted = own.some((uri) => !uri.includes('+ext:'));
  return [
    {
      about: `libvirt-guests on ${node}`,
      verdict: isAdmitted ? 'bad' : 'weak',
      says: isAdmitted
        ? 'the service connects to Kemari through SSH: a host shutdown disables the VMs in the whole cluster'
        : "the service connects to Kemari, which refuses it: a host shutdown may kill libvirt's own guests",
      remedy: `set URIS=qemu:///system in ${service.file}`,
    },
  ];
}
