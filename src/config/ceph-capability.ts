// Asks Ceph whether a user may break the exclusive lock of an image. Changes nothing.
import { execa } from 'execa';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import { formatServer, type RbdSource } from '../domain/disk-source.js';

/**
 * A user cannot read its own capabilities, so the script asks to blocklist an invalid address. The monitor checks the
 * capability first, and `profile rbd` admits any address of the form TEXT/NUMBER (src/mon/MonCap.cc). The command `ceph`
 * would reject that address itself. The script therefore uses the Python bindings, which ceph-common also installs.
 */
const SCRIPT = `
import errno, json, sys
import rados, rbd

source = json.load(sys.stdin)
cluster = rados.Rados(name=source["user"])
try:
    cluster.conf_read_file(source.get("config"))
except rados.ObjectNotFound:
    pass
for name, value in source["options"].items():
    cluster.conf_set(name, value)
with cluster, cluster.open_ioctx(source["pool"]) as pool:
    pool.set_namespace(source.get("namespace", ""))
    with rbd.Image(pool, source["image"], read_only=True) as image:
        has_lock = image.features() & rbd.RBD_FEATURE_EXCLUSIVE_LOCK
        if has_lock and source["lock"] == "current":
            has_lock = bool(image.list_lockers())
    request = {"prefix": "osd blocklist", "blocklistop": "add", "addr": "kemari-permission-check/1"}
    is_denied = has_lock and cluster.mon_command(json.dumps(request), b"")[0] == -errno.EACCES
print("denied" if is_denied else "permitted")
`;

/** The user's name in Ceph's commands. */
function cephUserOf({ auth }: RbdSource): string {
  return `client.${auth?.user ?? 'admin'}`;
}

export function describeDenial(lock: string, source: RbdSource): string {
  return `${lock} cannot be broken: give the Ceph user ${cephUserOf(source)} the capability mon 'profile rbd'`;
}

/**
 * Also returns true for an image without the feature exclusive-lock.
 * @param lock with `current`, an image without a lock owner passes too
 * @throws AgentError missing-requirement, unavailable
 */
export async function mayBreakLock(source: RbdSource, lock: 'any' | 'current' = 'any'): Promise<boolean> {
  const { monitors, pool, namespace, image, config, auth } = source;
  // Ceph tries its default ports for an address without one.
  const mon_host = monitors.map((monitor) => formatServer(monitor).replace(/:0$/, '')).join(',');
  const options = { ...(mon_host !== '' && { mon_host }), keyfile: auth?.secret };
  const input = JSON.stringify({ user: cephUserOf(source), pool, namespace, image, config, options, lock });
  const { failed, timedOut, code, stdout, stderr } = await execa('/usr/bin/python3', ['-I', '-c', SCRIPT], {
    input,
    reject: false,
    timeout: limits.ceph_check_ms,
  });
  if (!failed) return stdout !== 'denied';
  if (code === 'ENOENT' || stderr.includes('ModuleNotFoundError'))
    throw new AgentError('missing-requirement', 'install ceph-common');
  throw new AgentError('unavailable', timedOut ? 'Ceph does not answer' : (stderr.split('\n').at(-1) ?? ''));
}
