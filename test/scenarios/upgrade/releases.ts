// Installs the last release, which build-previous.sh has built.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, type TestContext } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { shareKey } from '../../lab/kemari/install.js';
import { tunedCommand } from '../../lab/kemari/resource.js';
import { LAST_RELEASE, LAST_RELEASE_DIR } from '../../lab/last-release.js';
import { PROJECT } from '../../lab/project.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { IMAGE, createImages, cutPower, type Settle } from './procedure.js';

const BUILDS = { current: '/run/project', 'last release': `/run/project/${LAST_RELEASE_DIR}` } as const;
type Build = keyof typeof BUILDS;

/** Includes settings that a basic domain accepts but does not pass to QEMU. */
const XML = domainXml({ disk: { source: IMAGE } })
  .replace('</cmdline>', ' kemari.shell=1</cmdline>')
  .replace(
    '<devices>',
    `<clock offset='utc'><timer name='rtc' tickpolicy='catchup'/><timer name='pit' tickpolicy='delay'/></clock>
  <pm><suspend-to-mem enabled='no'/><suspend-to-disk enabled='no'/></pm>
  <on_crash>destroy</on_crash>
  <devices>
    <rng model='virtio'><backend model='random'>/dev/urandom</backend></rng>
    <video><model type='vga'/></video>`,
  );

/** Starts a cluster on which the last release protects a guest. */
export async function startLastRelease(
  context: TestContext,
  hosts: () => Promise<ProtectedGuest> = () => ProtectedGuest.hosts(),
  command?: readonly string[],
): Promise<ProtectedGuest> {
  context.skip(
    !existsSync(join(PROJECT, LAST_RELEASE_DIR, 'key')),
    `release ${LAST_RELEASE} is not in the git history`,
  );
  const guest = await hosts();
  const { lab } = guest;
  onTestFinished(() => lab.down());
  for (const node of lab.nodes) {
    await lab.node(node).run(['bash', `${BUILDS.current}/packaging/install.sh`, '--uninstall']);
    await install(guest, node, 'last release');
  }
  // The current build must accept the sync key that the release has generated.
  await shareKey(lab);
  await createImages(guest);
  await writeDomain(lab, RESOURCE, XML);
  await lab.node('n1').run(command ?? tunedCommand(lab, RESOURCE, { disk_mode: 'replicated' }));
  await guest.protected();
  return guest;
}

export function install({ lab }: ProtectedGuest, node: string, build: Build = 'current'): Promise<string> {
  return lab.node(node).run(['bash', `${BUILDS[build]}/packaging/install.sh`]);
}

/** Fails unless the node's running engine has the executable of `build`. */
export async function expectEngine({ lab }: ProtectedGuest, node: string, build: Build): Promise<void> {
  const built = `${BUILDS[build]}/dist/kemari-engine`;
  await lab.node(node).run(['bash', '-c', 'cmp /proc/$(pidof kemari-engine)/exe "$0"', built]);
}

/** Cuts the power of an armed pair's primary, and checks that the guest continues on `survivor` with `build`. */
export async function failOverTo(
  guest: ProtectedGuest,
  settle: Settle,
  survivor: string,
  build: Build,
): Promise<void> {
  await guest.armed();
  await cutPower(guest);
  expect(await settle()).toBe(survivor);
  await expectEngine(guest, survivor, build);
}
