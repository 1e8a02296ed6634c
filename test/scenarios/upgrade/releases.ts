// Installs the earlier releases that build-previous.sh has built.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, type TestContext } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { shareKey } from '../../lab/kemari/install.js';
import { tunedCommand } from '../../lab/kemari/resource.js';
import { PROJECT } from '../../lab/project.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { IMAGE, createImages, cutPower, type Settle } from './procedure.js';

export const PREVIOUS = 'cache/previous-release';

/** Includes settings that release 0.1.0 accepts but does not pass to QEMU. */
const xmlWith = (image: string): string =>
  domainXml({ disk: { source: image } })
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

/** Starts a cluster on which `release` protects a guest. */
export async function startPrevious(
  context: TestContext,
  release: string,
  hosts: () => Promise<ProtectedGuest> = () => ProtectedGuest.hosts(),
  command?: readonly string[],
  image: string = IMAGE,
): Promise<ProtectedGuest> {
  context.skip(
    !existsSync(join(PROJECT, PREVIOUS, release, 'key')),
    `release ${release} is not in the git history`,
  );
  const guest = await hosts();
  const { lab } = guest;
  onTestFinished(() => lab.down());
  for (const node of lab.nodes) await downgrade(guest, node, release);
  // The current build must accept the sync key that the release has generated.
  await shareKey(lab);
  await createImages(guest, image);
  await writeDomain(lab, RESOURCE, xmlWith(image));
  await lab.node('n1').run(command ?? tunedCommand(lab, RESOURCE, { disk_mode: 'replicated' }));
  await guest.protected();
  return guest;
}

export function install({ lab }: ProtectedGuest, node: string): Promise<string> {
  return lab.node(node).run(['bash', '/run/project/packaging/install.sh']);
}

export async function downgrade({ lab }: ProtectedGuest, node: string, release: string): Promise<void> {
  await lab.node(node).run(['bash', '/run/project/packaging/install.sh', '--uninstall']);
  await lab.node(node).run(['bash', `/run/project/${PREVIOUS}/${release}/packaging/install.sh`]);
}

/** Compares the executable of the node's engine with all builds. */
export async function engineRelease({ lab }: ProtectedGuest, node: string): Promise<string> {
  const script = `engine=/proc/$(pidof kemari-engine)/exe
    if cmp -s $engine /run/project/dist/kemari-engine; then echo current; exit; fi
    cd /run/project/${PREVIOUS}
    for release in *; do if cmp -s $engine $release/dist/kemari-engine; then echo $release; fi; done`;
  return (await lab.node(node).run(['bash', '-c', script])).trim();
}

/** Cuts the power of an armed pair's primary, and checks that the guest continues on `survivor` with `release`. */
export async function failOverTo(
  guest: ProtectedGuest,
  settle: Settle,
  survivor: string,
  release: string,
): Promise<void> {
  await guest.armed();
  await cutPower(guest);
  expect(await settle()).toBe(survivor);
  // The engine of the last release can be identical to the current one, which `engineRelease` would then name.
  const built = `/run/project/${release === 'current' ? '.' : `${PREVIOUS}/${release}`}/dist/kemari-engine`;
  await guest.lab.node(survivor).run(['bash', '-c', 'cmp /proc/$(pidof kemari-engine)/exe "$0"', built]);
}
