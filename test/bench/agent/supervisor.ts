// Measures the resource usage of a supervisor that serves only monitor requests.
import * as v from 'valibot';
import type { Place } from '../../lab/place.js';
import { RESOURCE } from './fixture.js';

/** Clock ticks of /proc/PID/stat per second (USER_HZ of x86). */
const TICKS_PER_SECOND = 100;
const record = v.pipe(v.string(), v.parseJson(), v.object({ supervisor: v.object({ pid: v.number() }) }));

/** Cumulative CPU time and current memory use. */
export interface SupervisorUsage {
  /** Includes reaped children. */
  readonly cpu_seconds: number;
  readonly resident_mib: number;
  /** The proportional set size (PSS). */
  readonly proportional_mib: number;
}

export async function sampleSupervisor(host: Place): Promise<SupervisorUsage> {
  const { supervisor } = v.parse(record, await host.run(['cat', `/run/kemari/${RESOURCE}/processes.json`]));
  const files = ['stat', 'status', 'smaps_rollup'].map((name) => `/proc/${supervisor.pid}/${name}`);
  return parseSupervisorUsage(await host.run(['cat', ...files]));
}

/** Sends status requests to the supervisor to simulate many monitor actions. */
export async function sendStatusRequests(host: Place, requests: number): Promise<void> {
  const program = `
    use IO::Socket::UNIX;
    my $socket = IO::Socket::UNIX->new(Peer => '/run/kemari/${RESOURCE}/supervisor.sock') or die;
    for (1..${requests}) {
      print $socket '{"v":1,"id":1,"command":"status"}' . "\\n";
      my $answer = <$socket>;
      die $answer unless $answer =~ /"ok":/;
    }`;
  await host.run(['perl', '-e', program]);
}

/** Reads /proc/PID/stat, followed by status and smaps_rollup: proc(5). */
export function parseSupervisorUsage(text: string): SupervisorUsage {
  const stat = text.split('\n')[0] ?? '';
  // The command name may contain any character, so parse from the last parenthesis.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  const ticks = [11, 12, 13, 14].reduce((sum, index) => sum + Number(fields[index]), 0);
  const kib = (name: string): number => Number(new RegExp(`^${name}:\\s+(\\d+) kB$`, 'm').exec(text)?.[1]);
  const usage = {
    cpu_seconds: ticks / TICKS_PER_SECOND,
    resident_mib: kib('VmRSS') / 1024,
    proportional_mib: kib('Pss') / 1024,
  };
  if (!Object.values(usage).every(Number.isFinite))
    throw new Error(`failed to parse /proc/PID statistics: ${stat}`);
  return usage;
}
