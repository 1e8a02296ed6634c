// The guest of `outage-large`: virt-install's q35 machine with several vCPUs and gigabytes of RAM in use.
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { directBootXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand } from '../../lab/kemari/resource.js';
import type { Lab } from '../../lab/lab.js';
import { PROJECT } from '../../lab/project.js';
import { COUNTER_PORT, Traffic } from '../../lab/traffic/traffic.js';
import { VERIFIER_DISK_SIZE } from '../../lab/traffic/write-verifier.js';
import { ProtectedGuest } from '../../scenarios/protected-guest.js';
import { WAIT } from '../density/tuned-fleet.js';
import { MODULES } from '../testbed/layout.js';

const [VCPUS, POOL_MIB, SYSTEM_MIB] = [4, 4096, 512];
/** Each request changes this many scattered pages. A pause follows each reply. */
const [TOUCHED_PAGES, PAUSE_S] = [500, 0.05];
const IMAGE = '/var/lib/vm1.img';
/** An exit code of the writer's script. */
const WRONG_CHECKSUM = 3;

async function largeDomainXml(): Promise<string> {
  const layout = await readFile(join(PROJECT, 'test/bench/layouts/virt-install.xml'), 'utf8');
  return layout
    .replaceAll(/\d+(?=<\/(?:memory|currentMemory)>)/g, String((POOL_MIB + SYSTEM_MIB) * 1024))
    .replace(/\d+(?=<\/vcpu>)/, String(VCPUS))
    .replace("<boot dev='hd'/>", directBootXml(1, `kemari.modules=${MODULES}`))
    .replace("type='qcow2'", "type='raw'")
    .replace('/srv/vm1.qcow2', IMAGE);
}

/** A client script that has a connection to the guest's service as file descriptor 3. */
function withConnection({ address }: ProtectedGuest, script: string): string[] {
  return ['bash', '-ec', `exec 3<>/dev/tcp/${address}/${COUNTER_PORT}\n${script}`];
}

/** Creates the resource with a replicated disk, and returns when the guest has filled its RAM. */
export async function createLargeGuest(lab: Lab): Promise<ProtectedGuest> {
  const guest = new ProtectedGuest(lab);
  for (const node of lab.nodes) await lab.node(node).run(['truncate', '-s', VERIFIER_DISK_SIZE, IMAGE]);
  await writeDomain(lab, guest.resource, await largeDomainXml());
  await lab.node('n1').run(createCommand(guest.resource, { disk_mode: 'replicated' }));
  await guest.protected();
  await Traffic.guestIsUp(lab, guest.address);
  const reply = await lab.client.run(withConnection(guest, `echo pool ${POOL_MIB} >&3; head -1 <&3`), WAIT);
  if (reply !== `pool ${POOL_MIB}`) throw new Error(`the guest failed to fill its RAM: ${reply}`);
  return guest;
}

/** Starts writes all over the guest's RAM. Returns the function that ends them, and then checks the RAM and the strategy. */
export async function scatterWrites(guest: ProtectedGuest): Promise<() => Promise<void>> {
  const { lab } = guest;
  const readReply = `read -rt ${WAIT.timeout_ms / 1000} _ number <&3`;
  // The status of `read` is above 128 after its timeout, and 1 when the input has ended.
  const script = `
    while read -rt ${PAUSE_S} || (($? > 128)); do
      echo touch ${POOL_MIB} ${TOUCHED_PAGES} >&3
      ${readReply}
      ((number > 0))
    done
    echo verify >&3
    ${readReply}
    ((number == 1)) || exit ${WRONG_CHECKSUM}`;
  const { child } = await lab.client.start(withConnection(guest, script));
  return async () => {
    child.stdin.end();
    const { failed, exitCode } = await child;
    if (exitCode === WRONG_CHECKSUM) throw new Error("the guest's RAM does not match its checksum");
    if (failed) throw new Error('the guest stopped answering the client that makes it write');
    const hasStrategy = `grep -qz '^KEMARI_TRACKER_STRATEGY=kvm$' /proc/$(pidof -s kemari-engine)/environ`;
    const { exit_code } = await lab.exec(await guest.primary(), ['bash', '-c', hasStrategy]);
    if (exit_code !== 0) throw new Error('the engine did not inherit KEMARI_TRACKER_STRATEGY from Pacemaker');
  };
}
