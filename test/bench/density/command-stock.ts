// Creates the libvirt definitions, backups and histories for the timed commands.
import { attributeName } from '../../../src/common/node-attributes.js';
import type { HistoryEvent } from '../../../src/history/events.js';
import { toAttribute } from '../../../src/history/record.js';
import { domainXml, type DomainOptions } from '../../lab/kemari/domain.js';
import type { Lab } from '../../lab/lab.js';
import { startLibvirtd, virsh } from '../../lab/libvirt.js';
import { startSshd } from '../../lab/sshd.js';
import { waitFor } from '../../lab/wait-for.js';
import { BACKUPS, DEFINITION, SPARE_VM } from './command-lines.js';
import { GUEST_MIB } from './fleet.js';
import { smallGuestWithDisk, WAIT, type TunedFleet } from './tuned-fleet.js';

/** The nightly job starts a new chain every week. */
const CHAIN_LENGTH = 7;
const SPARE_DEFINITION = '/srv/spare.xml';
const SPARE_DISK = '/srv/spare.img';
const DAY_MS = 86_400_000;

export async function prepareNodes(lab: Lab): Promise<void> {
  await startSshd(lab);
  for (const node of lab.nodes) await startLibvirtd(lab.node(node));
  const save = (file: string, options: DomainOptions): Promise<string> =>
    lab.node('n1').run(['tee', file], { input: domainXml(options).replace("type='kvm'", "type='qemu'") });
  await save(DEFINITION, await smallGuestWithDisk(lab, 1));
  // Adopt refuses a blank disk.
  await lab.node('n1').run(['sh', '-c', `echo data >${SPARE_DISK} && truncate -s 16M ${SPARE_DISK}`]);
  await save(SPARE_DEFINITION, { number: SPARE_VM, memory_mib: GUEST_MIB, disk: { source: SPARE_DISK } });
}

/** Replaces all backups. Those of a VM are numbered from 1. */
export async function stockBackups(fleet: TunedFleet, count: number): Promise<void> {
  const { lab } = fleet;
  await lab.node('n1').run(['rm', '-rf', BACKUPS]);
  for (const { guest, primary } of await fleet.ready())
    for (let index = 0; index < count; index += 1) {
      const command = ['kemari', 'backup', guest.resource, `${BACKUPS}/${guest.resource}/${index + 1}`];
      await lab.node(primary).run(index % CHAIN_LENGTH === 0 ? command : [...command, '--incremental'], WAIT);
    }
}

/** Defines the spare domain on this node alone. Returns the function that removes it. */
export async function defineSpare(lab: Lab, node: string): Promise<() => Promise<string>> {
  await virsh(lab.node(node), 'define', SPARE_DEFINITION);
  return () => virsh(lab.node(node), 'undefine', `vm${SPARE_VM}`);
}

/** One event of each kind. */
function eventsAt(time_ms: number): HistoryEvent[] {
  const common = { time_ms, node: 'n1', cause: 'n2 stopped responding' };
  return [
    { ...common, kind: 'failover', from: 'n2', gap_ms: 2900, number: 1 },
    { ...common, kind: 'move', from: 'n2' },
    { ...common, kind: 'cold-boot', number: 1 },
    { ...common, kind: 'unprotected', role: 'primary', end_ms: time_ms + 60_000 },
    { ...common, kind: 'backup' },
    { ...common, kind: 'restore' },
  ];
}

/** Publishes past events as those of each node. Returns when every instance has stored them. */
export async function fillHistories({ lab, guests }: TunedFleet, per_kind: number): Promise<void> {
  const now_ms = Date.now();
  const events = Array.from({ length: per_kind }, (_, day) => eventsAt(now_ms - (day + 1) * DAY_MS)).flat();
  for (const { resource } of guests)
    for (const node of lab.nodes) {
      const name = attributeName('history', resource);
      await lab
        .node(node)
        .run(['attrd_updater', '--private', '--name', name, '--update', toAttribute(events)]);
    }
  for (const { resource } of guests)
    for (const node of lab.nodes) {
      const isStored = async (): Promise<boolean> => {
        const record = await lab.node(node).run(['cat', `/var/lib/kemari/${resource}/history.json`]);
        return (JSON.parse(record) as { events: unknown[] }).events.length >= events.length;
      };
      await waitFor(`${node} to store the history of ${resource}`, isStored, WAIT);
    }
}
