// The guests of npm run bench -- --heavy, and the parts that run on each.
import { DEBIAN, SMALL, type Machine } from '../testbed/machine.js';
import { linkBytes, pauseStep, type EpochContext, type EpochResult } from './epochs.js';
import { JVM, REDIS, awaitJvm, fillPool, fillRedis, writer, type Guest, type Program } from './programs.js';
import type { Part } from './selection.js';

/** A program that runs freely. */
export interface Load {
  readonly part: Part;
  readonly program: Program;
  readonly hasSlowLink?: boolean;
}

export interface PreparedMachine {
  readonly machine: Machine;
  /** Runs once after the boot, before the guest is protected. */
  readonly prepare: (guest: Guest) => Promise<void>;
}

export interface HeavyGuest extends PreparedMachine {
  readonly loads: readonly Load[];
  readonly epochs?: readonly {
    readonly part: Part;
    readonly measure: (context: EpochContext) => Promise<EpochResult>;
  }[];
}

const [SCATTER_MIB, SWEEP_MIB, MIX_MIB] = [2048, 1024, 512];
const SCATTER = writer(`scatter ${SCATTER_MIB}`);
const SWEEP = writer(`sweep ${SWEEP_MIB}`);

export function withPool(mib: number, machine: Partial<Machine>): PreparedMachine {
  return {
    machine: { ...SMALL, memory_mib: mib + Math.max(mib / 4, SMALL.memory_mib), ...machine },
    prepare: (guest) => fillPool(guest, mib),
  };
}

export const GUESTS: readonly HeavyGuest[] = [
  {
    ...withPool(SCATTER_MIB, { name: 'large', number: 10 }),
    loads: [
      { part: 'heavy-random', program: SCATTER },
      { part: 'heavy-slow-link', program: SCATTER, hasSlowLink: true },
      { part: 'heavy-sweep', program: SWEEP },
      { part: 'heavy-off', program: SCATTER },
    ],
    epochs: [
      { part: 'heavy-bytes', measure: (context) => linkBytes(context, SCATTER_MIB) },
      { part: 'heavy-pause-step', measure: pauseStep },
    ],
  },
  {
    // The default number of workers depends on the host's cores.
    ...withPool(SWEEP_MIB, { name: 'serial', number: 20, environment: ['KEMARI_WORKERS=3'] }),
    loads: [{ part: 'heavy-serial', program: SWEEP }],
  },
  {
    ...withPool(MIX_MIB, { name: 'mixed', number: 30, vcpus: 2 }),
    loads: [{ part: 'heavy-mixed', program: writer(`mix ${MIX_MIB}`) }],
  },
  {
    machine: { name: 'jvm', image: 'guest-java', memory_mib: 1536, vcpus: 1, number: 40 },
    prepare: awaitJvm,
    loads: [{ part: 'heavy-jvm', program: JVM }],
  },
  {
    machine: { ...DEBIAN, name: 'redis', number: 50 },
    prepare: fillRedis,
    loads: [{ part: 'heavy-redis', program: REDIS }],
  },
];
