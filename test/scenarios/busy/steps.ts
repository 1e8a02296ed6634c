// Steps of the scenarios in which another action holds Pacemaker up. That action ends only after the guest has answered.
import { expect } from 'vitest';
import { descendants, parseXml } from '../../../src/common/xml.js';
import { failuresOf } from '../../../src/pacemaker/cluster-status.js';
import { answersAgain } from '../../chaos/fault.js';
import type { Traffic } from '../../lab/traffic/traffic.js';
import type { ProtectedGuest } from '../protected-guest.js';

export interface Pair {
  readonly primary: string;
  readonly secondary: string;
}

/** Moves the guest if the DC is not on the wanted side. A third node may be the DC too. */
export async function withDcOn(guest: ProtectedGuest, side: keyof Pair): Promise<Pair> {
  const { lab, resource } = guest;
  // After a cleanup, the VM has no role while its probe or its reload is pending.
  await lab.idle(await guest.protected());
  const pair = { primary: await guest.protected(), secondary: await guest.secondary() };
  const { dc } = await lab.status(pair.primary);
  if (dc !== pair[side === 'primary' ? 'secondary' : 'primary']) return pair;
  const clone = ['crm_resource', '--resource', `${resource}-clone`];
  await lab.node(pair.primary).run([...clone, '--move', '--promoted', '--node', pair.secondary]);
  await guest.promotedOn(pair.secondary);
  await lab.node(pair.primary).run([...clone, '--clear']);
  return await withDcOn(guest, side);
}

/** Waits until the guest runs unprotected on `node`, and answers on its connection. */
export async function continuesOn(guest: ProtectedGuest, node: string, traffic: Traffic): Promise<void> {
  await guest.state(node, ['solo'], 45_000);
  await answersAgain({ guest, traffic, primary: node, secondary: '' });
}

/** Waits until the guest is protected on `node`, and checks that no action of the VM has failed there. */
export async function convergesOn(guest: ProtectedGuest, node: string): Promise<void> {
  await guest.promotedOn(node);
  expect(await guest.protected()).toBe(node);
  await guest.lab.idle(node);
  const failures = failuresOf(await guest.lab.status(node), guest.resource);
  await guest.lab.node(node).run(['crm_resource', '--cleanup']);
  expect(failures.filter((failure) => failure.node === node)).toEqual([]);
}

/** The number of fence requests that the fencer on `node` has received from there, including merged ones. */
export async function fenceRequests({ lab }: ProtectedGuest, node: string): Promise<number> {
  const history = await lab
    .node(node)
    .run(['stonith_admin', '--history', '*', '--verbose', '--output-as=xml']);
  return descendants(parseXml(history), 'fence_event').filter(
    ({ attributes }) => attributes.get('origin') === node,
  ).length;
}

/** The number of times that the fence devices have cut the power of a node. */
export async function fencings({ lab }: ProtectedGuest): Promise<number> {
  return (await lab.events()).filter(({ event }) => event === 'off').length;
}

/** The number of times that a supervisor has ended its hung primary. */
export async function hangKills(guest: ProtectedGuest): Promise<number> {
  return (await guest.supervisorLogs()).match(/the engine is lost: .* can take over/g)?.length ?? 0;
}
