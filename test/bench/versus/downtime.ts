// Compares the downtime of Kemari and of VirtualDomain. Each has its own cluster, and the rounds alternate between them.
import { ProtectedGuest } from '../../scenarios/protected-guest.js';
import { FAST, SETTLED_MS, failoverGap, switchoverGap } from '../cluster/gaps.js';
import type { Contender } from './comparison.js';
import type { Entrant } from './compete.js';
import { VirtualDomain } from './virtual-domain.js';

export const EVENTS = [
  { name: 'versus-power', title: 'Downtime, power cut' },
  { name: 'versus-move', title: 'Downtime, planned move' },
] as const;
type Event = (typeof EVENTS)[number]['name'];

export interface Cluster extends Entrant {
  /** Causes the event and returns its downtime. */
  readonly downtime_ms: Readonly<Record<Event, () => Promise<number>>>;
}

export interface Clusters {
  readonly accel: string;
  readonly clusters: readonly Cluster[];
  readonly end: () => Promise<void>;
}

function cluster(
  name: Contender,
  { address }: ProtectedGuest,
  downtime_ms: Cluster['downtime_ms'],
  recovered: () => Promise<void> = () => Promise.resolve(),
): Cluster {
  return {
    ...{ name, address, downtime_ms },
    resume: () => Promise.resolve(),
    // Recovery must not take CPU time from the other cluster's round.
    pause: recovered,
    restartIfStalled: () => Promise.resolve(false),
  };
}

export async function startClusters(): Promise<Clusters> {
  const started: ProtectedGuest[] = [];
  const end = async (): Promise<void> => {
    for (const { lab } of started) await lab.down();
  };
  try {
    const kemari = await ProtectedGuest.hosts(FAST);
    started.push(kemari);
    await kemari.create();
    const { accel } = await kemari.engine(await kemari.primary());
    const plain = await ProtectedGuest.hosts(FAST);
    started.push(plain);
    const domain = await VirtualDomain.create(plain.lab, accel);
    const clusters = [
      cluster('plain', plain, {
        'versus-power': () => domain.restart_ms(),
        'versus-move': () => domain.migration_ms(),
      }),
      cluster(
        'kemari',
        kemari,
        { 'versus-power': () => failoverGap(kemari), 'versus-move': () => switchoverGap(kemari) },
        async () => {
          await kemari.protected();
          await kemari.lab.settled(SETTLED_MS);
        },
      ),
    ];
    return { accel, clusters, end };
  } catch (error) {
    await end();
    throw error;
  }
}
