// Measures epochs of a fixed size. Each request dirties a number of pages, and only its reply ends the epoch.
import { SERVICE_PORT } from '../loads.js';
import { repeated } from '../measures/benchmark.js';
import { pausesOf } from '../report/checkpoints.js';
import type { Results } from '../report/results.js';
import { specOf, type Machine } from '../testbed/machine.js';
import type { Pair } from '../testbed/pair.js';
import type { Testbed } from '../testbed/testbed.js';
import { costDuring } from './cost.js';
import type { Outcome } from './outcome.js';
import { WARM_UP_MS } from './work.js';

const PAGE_BYTES = 4096;
const EPOCHS_PER_CLIENT = 7;
/** The engine publishes its quantiles every 100 ms, so a shorter round can end without any. */
const ROUND_MS = 500;
const LIMITS = { max_epoch_bytes: 64 * 2 ** 20, max_epoch_age_ms: 10_000 };
const REQUESTS = `exec 3<>/dev/udp/$0/${SERVICE_PORT}
  for _ in {1..${EPOCHS_PER_CLIENT}}; do echo "$1" >&3; [[ $(head -n 1 <&3) == 'touch '[0-9]* ]] || exit; done`;

export interface EpochContext {
  readonly testbed: Testbed;
  readonly machine: Machine;
  readonly pair: Pair;
  readonly rounds: number;
  readonly results: Results;
  readonly label: string;
}

export type EpochResult = Pick<Outcome, 'figure' | 'cost'>;

async function measureEpochs(context: EpochContext, pool_mib: number, pages: number) {
  const { testbed, machine, pair, rounds, results, label } = context;
  const { control } = pair.primary;
  const { limits, tuning } = await specOf({ machine, host: 'n1', run: testbed.run });
  const requestFor = async (span_ms: number): Promise<void> => {
    for (const end_ms = Date.now() + span_ms; Date.now() < end_ms;)
      await testbed.client.run(['bash', '-c', REQUESTS, pair.address, `touch ${pool_mib} ${pages}`]);
  };
  await control.setLimits({ ...limits, ...LIMITS });
  await control.configure({ compression: 'off' });
  try {
    await requestFor(WARM_UP_MS);
    const found = await repeated(rounds, () => costDuring(testbed, pair, () => requestFor(ROUND_MS)));
    results.load(
      `${label}, ${pages} pages`,
      found.map(({ window }) => window),
    );
    return found;
  } finally {
    await control.setLimits(limits);
    await control.configure(tuning);
  }
}

export async function linkBytes(context: EpochContext, pool_mib: number): Promise<EpochResult> {
  const rounds = await measureEpochs(context, pool_mib, 2000);
  const shares = rounds.map(({ cost }) => cost.bytes_per_page / PAGE_BYTES);
  return {
    figure: context.results.record(context.label, '× page', shares).median,
    cost: rounds.at(-1)?.cost,
  };
}

export async function pauseStep(context: EpochContext): Promise<EpochResult> {
  const of = (mib: number) => measureEpochs(context, mib, (mib * 2 ** 20) / PAGE_BYTES);
  const [small, large] = [await of(15), await of(30)];
  const pause_ms = (round?: (typeof small)[number]) => (round ? pausesOf(round.window).whole.p50_ms : NaN);
  const steps = large.map((round, index) => pause_ms(round) / pause_ms(small[index]));
  return {
    figure: context.results.record(context.label, '× 15 MiB', steps).median,
    cost: large.at(-1)?.cost,
  };
}
