// Alternates rounds between guests so that background load affects them equally.

export interface Subject {
  readonly name: string;
  readonly address: string;
  /** Resumes the guest if it is paused. */
  readonly resume: () => Promise<void>;
  /** Pauses the guest, if possible, while another is measured. */
  readonly pause: () => Promise<void>;
  /** Restarts an unresponsive guest after a failure. Returns whether it did. */
  readonly restartIfStalled: () => Promise<boolean>;
}

/** The maximum number of guest restarts per round. */
const RESTARTS_MAX = 2;

/** Reverses the order in odd rounds to cancel out drift in host performance. */
export function orderOf<T>(subjects: readonly T[], round: number): T[] {
  return round % 2 === 0 ? [...subjects] : subjects.toReversed();
}

/** Measures each subject once per round; returns the values by subject's name. */
export async function alternate<T>(
  rounds: number,
  subjects: readonly Subject[],
  measure: (subject: Subject) => Promise<T>,
): Promise<ReadonlyMap<string, T[]>> {
  const values = new Map<string, T[]>(subjects.map(({ name }) => [name, []]));
  for (let round = 0; round < rounds; round += 1) {
    for (const subject of orderOf(subjects, round)) {
      values.get(subject.name)?.push(await measured(subject, measure));
    }
  }
  return values;
}

/** Measures one round of one subject. Repeats it if the guest stalled and was restarted. */
export async function measured<T>(subject: Subject, measure: (subject: Subject) => Promise<T>): Promise<T> {
  for (let restarts = 0; ; restarts += 1) {
    await subject.resume();
    try {
      return await measure(subject);
    } catch (error) {
      if (restarts === RESTARTS_MAX || !(await subject.restartIfStalled())) throw error;
    } finally {
      await subject.pause();
    }
  }
}
