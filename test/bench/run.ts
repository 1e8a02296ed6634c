// Boots the required guests and runs the selected engine benchmarks in sequence.
import type { Narrator } from '../scenarios/demo/narrator.js';
import type { Arguments } from './arguments.js';
import { Attempts, messagesOf } from './attempts.js';
import { ON_COPIES, ON_DEBIAN, ON_DISK, ON_SMALL, OWN } from './measures/all.js';
import type { GuestMeasure, Measure } from './measures/measure.js';
import type { Findings } from './report/findings.js';
import { Stage } from './stage.js';
import { COPIES, DEBIAN, DISK, SMALL, type Machine } from './yard/machine.js';
import type { Yard } from './yard/yard.js';

export interface Run {
  readonly findings: Findings;
  /** The failed benchmarks, each with its reason. */
  readonly failures: readonly string[];
  readonly accel: string | undefined;
}

export async function measureAll(yard: Yard, wanted: Arguments, narrator: Narrator): Promise<Run> {
  const attempts = new Attempts(narrator);
  const { findings, failures } = attempts;
  let accel: string | undefined;
  const isWanted = ({ name, onlyByName = false, isLong = false }: Measure): boolean =>
    wanted.only.length === 0 ? !onlyByName && !(isLong && wanted.quick) : wanted.only.includes(name);

  const onGuests = async (machine: Machine, measures: readonly GuestMeasure[]): Promise<void> => {
    const some = measures.filter(isWanted);
    if (some.length === 0) return;
    narrator.title(`${machine.name} guest: ${machine.memory_mib} MiB, ${machine.vcpus} vCPU`);
    const withSolo = some.some(({ name }) => name === 'echo' || name === 'cpu');
    let stage: Stage;
    try {
      const say = (text: string): void => {
        narrator.say(text);
      };
      const setting = Stage.set(yard, machine, { sync_mode: wanted.sync_mode, withSolo, say });
      stage = await narrator.wait('boot the protected and unprotected guests', setting);
    } catch (error) {
      const reason = messagesOf(error);
      for (const { name } of some) findings.missing(name, reason);
      failures.push(`${machine.name} guest: ${reason}`);
      return;
    }
    accel = (await stage.pair.primary.status()).accel;
    for (const measure of some) {
      await attempts.make(measure, () => measure.run(stage, wanted.settings, findings));
    }
    await stage.clear();
  };

  for (const measure of OWN.filter(isWanted)) {
    await attempts.make(measure, () => measure.run(yard, wanted.settings, findings));
  }
  await onGuests(SMALL, ON_SMALL);
  await onGuests(DEBIAN, ON_DEBIAN);
  await onGuests(DISK, ON_DISK);
  await onGuests(COPIES, ON_COPIES);
  return { findings, failures, accel };
}
