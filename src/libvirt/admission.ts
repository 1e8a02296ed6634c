// Decides whether a client may open a connection.
import { LibvirtError } from './error.js';

/** A local client starts the server as its child, so both have the same user and control group. */
export interface Caller {
  readonly is_root: boolean;
  /** The contents of /proc/self/cgroup. */
  readonly cgroup?: string;
}

/** @throws LibvirtError denied */
export function admit({ is_root, cgroup = '' }: Caller): void {
  if (!is_root)
    throw new LibvirtError('denied', "access to Kemari's VMs needs root: use sudo, or root@ in an SSH URI");
  // At a host shutdown, that service shuts each guest down. This would disable the resource in the whole cluster.
  // It skips a URI that it cannot open, whereas it would wait for a guest whose shutdown was refused.
  if (/\/libvirt-guests\.service(\/|$)/m.test(cgroup))
    throw new LibvirtError(
      'denied',
      "libvirt-guests.service may not control Kemari's VMs, because Pacemaker moves them at a host shutdown: set URIS=qemu:///system in /etc/default/libvirt-guests",
    );
}
