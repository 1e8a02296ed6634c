// Lasting faults of a host that keeps running. They need a cluster with `small_directories`. See status-check.ts.
import { setTimeout as sleep } from 'node:timers/promises';
import { limits } from '../../src/common/limits.js';
import type { Place } from '../lab/place.js';
import { DIRECTORIES, dropPackets, fillDirectory, starveEngine, type Cure } from '../lab/sickness.js';
import { waitFor } from '../lab/wait-for.js';
import { SIDES, ignoreErrors, type Fault, type Side } from './fault.js';
import { IMAGE, hasDisk, type GuestKind } from './guest.js';

const BOOT = { timeout_ms: 60_000 };

/** @param survivesBoot the trouble remains after a power cut, so its cure must wait for the host */
function sick(name: string, side: Side, infect: (host: Place) => Promise<Cure>, survivesBoot = false): Fault {
  let cure: Cure = () => Promise.resolve();
  return {
    name: `lasting fault of a sick host: ${name}`,
    lasts: true,
    then: 'stays',
    begin: async (context) => {
      await context.guest.lab.note(context[side], name);
      cure = await infect(context.guest.lab.node(context[side]));
    },
    end: () =>
      survivesBoot
        ? waitFor(`the end of: ${name}`, () => cure().then(() => true), BOOT)
        : ignoreErrors(cure()),
  };
}

/** A second link keeps the file, so that the fault can be undone. */
async function deleteImage(host: Place): Promise<Cure> {
  await host.run(['sh', '-ec', `ln ${IMAGE} ${IMAGE}.kept; rm ${IMAGE}`]);
  await sleep(limits.replica_check_ms);
  return () => host.run(['mv', `${IMAGE}.kept`, IMAGE]);
}

/** Returns the faults that apply to a guest. */
export const sickFaults = (kind: GuestKind): readonly Fault[] =>
  SIDES.flatMap((side): Fault[] => [
    sick(`engine of the ${side} starved`, side, starveEngine),
    sick(`5% of the sync packets to the ${side} dropped`, side, (host) => dropPackets(host, 'eth2', 5)),
    ...Object.entries(DIRECTORIES).map(([name, path]) =>
      sick(`${name} directory of the ${side} full`, side, (host) => fillDirectory(host, path), true),
    ),
    ...(hasDisk(kind) && kind.disk !== 'shared'
      ? [{ ...sick(`image of the ${side} deleted`, side, deleteImage, true), then: 'either' as const }]
      : []),
  ]);
