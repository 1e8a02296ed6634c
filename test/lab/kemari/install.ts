// Installs the output of `npm run build` and the guest image on every test node.
import type { Lab } from '../lab.js';

/** The path of the pre-shared replication key. */
export const SYNC_KEY = '/etc/kemari/sync.key';

/** The installed OCF agent. */
export const AGENT = '/usr/lib/ocf/resource.d/kemari/vm';

const IMAGES = '/var/lib/kemari/images';

export const GUEST_KERNEL = `${IMAGES}/vmlinuz`;
export const GUEST_INITRD = `${IMAGES}/initrd.gz`;

export async function installKemari(lab: Lab): Promise<void> {
  await Promise.all(
    lab.machines.map(async (name) => {
      const node = lab.node(name);
      await node.run(['bash', '/run/project/packaging/install.sh']);
      await node.run(['install', '-D', '-m', '644', '/run/project/cache/guest/vmlinuz', GUEST_KERNEL]);
      await node.run(['install', '-D', '-m', '644', '/run/project/cache/guest/initrd.gz', GUEST_INITRD]);
    }),
  );
  await shareKey(lab);
}

/** Runs `kemari keygen` on the first host and copies the key to the others. */
export async function shareKey(lab: Lab): Promise<void> {
  await lab.node(lab.machines[0] ?? '').run(['kemari', 'keygen', '--force']);
  await copyKey(lab, SYNC_KEY);
}

/** Copies a key file from the first host to the others, and returns its contents. */
export async function copyKey(lab: Lab, path: string): Promise<string> {
  const [first = '', ...others] = lab.machines;
  // `run` removes the last newline, and kemari adopt compares whole files.
  const key = `${await lab.node(first).run(['cat', path])}\n`;
  await Promise.all(
    others.map(async (name) => {
      const node = lab.node(name);
      // Restrict the permissions before writing the key.
      await node.run(['install', '-D', '-m', '600', '/dev/null', path]);
      await node.run(['tee', path], { input: key });
    }),
  );
  return key;
}
