import { emitKeypressEvents, type Key } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { resourceOfArgument } from '../actions/context.js';
import { monotonic, wallClock } from '../common/clock.js';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { Environment } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { clusterDenial } from '../pacemaker/cluster-access.js';
import { readOverview } from '../monitoring/overview.js';
import { RateHistory } from '../monitoring/rates.js';
import { topScreen, type TopVm } from '../monitoring/top-screen.js';

/** xterm control sequences. */
const ENTER_SCREEN = '\x1b[?1049h\x1b[?25l';
const LEAVE_SCREEN = '\x1b[?25h\x1b[?1049l';
const [HOME, CLEAR_LINE_END, CLEAR_BELOW] = ['\x1b[H', '\x1b[K', '\x1b[J'];

const SCROLL_KEYS: Readonly<Record<string, number>> = { up: -1, k: -1, down: 1, j: 1 };

/** `kemari top`: a live view of the VMs. Runs until the operator quits. */
export async function top(argument: string | undefined, env: Environment): Promise<number> {
  const { stdin, stdout } = process;
  if (!stdin.isTTY || !stdout.isTTY)
    throw new AgentError(
      'refused',
      'kemari top needs a terminal: in a script, use kemari metrics or kemari status --json',
    );
  const resource = argument === undefined ? undefined : resourceOfArgument(argument, env);
  const locale = [env['LC_ALL'], env['LC_CTYPE'], env['LANG']].find(Boolean) ?? '';
  const view = {
    vms: [] as TopVm[],
    note: 'Reading the cluster status',
    first: 0,
    has_unicode: /utf-?8/i.test(locale),
  };
  const draw = () => {
    // A serial terminal may report a size of zero.
    const size = { columns: stdout.columns || 80, rows: stdout.rows || 24 };
    view.first = Math.max(Math.min(view.first, view.vms.length - 1), 0);
    const lines = topScreen({ ...view, ...size, now_ms: wallClock() });
    writeAll(1, `${HOME}${lines.join(`${CLEAR_LINE_END}\r\n`)}${CLEAR_BELOW}`);
  };
  const quit = new Promise<void>((resolve) => {
    for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, resolve);
    stdin.once('end', resolve);
    stdin.on('keypress', (_text: unknown, { name = '', ctrl = false }: Key) => {
      if (name === 'q' || (ctrl && name === 'c')) resolve();
      view.first += SCROLL_KEYS[name] ?? 0;
      draw();
    });
  });
  emitKeypressEvents(stdin);
  stdin.setRawMode(true);
  stdout.on('resize', draw);
  writeAll(1, ENTER_SCREEN);
  try {
    draw();
    await Promise.race([
      quit,
      follow(env, resource, (vms, note) => {
        Object.assign(view, { vms, note });
        draw();
      }),
    ]);
  } finally {
    writeAll(1, LEAVE_SCREEN);
    stdin.setRawMode(false);
  }
  return 0;
}

/** Samples the VMs once a second. */
async function follow(
  env: Environment,
  only: string | undefined,
  show: (vms: TopVm[], note: string) => void,
): Promise<never> {
  let histories = new Map<string, RateHistory>();
  for (;;) {
    const at_ms = monotonic();
    const { cluster, vms, is_denied } = await readOverview(env, only);
    if (is_denied) throw clusterDenial();
    histories = new Map(
      vms.map(({ resource }) => [resource, histories.get(resource) ?? new RateHistory(limits.top_samples)]),
    );
    const shown = vms.map(({ resource, protection, local }) => {
      const engine = local.engine?.role === 'primary' ? local.engine : undefined;
      const history = histories.get(resource);
      history?.add(engine && { at_ms: local.read_at_ms, engine });
      return { resource, protection, rates: engine && history?.rates };
    });
    show(
      shown,
      typeof cluster === 'string'
        ? `Failed to query Pacemaker: ${cluster}`
        : 'The cluster has no Kemari resource',
    );
    await sleep(Math.max(at_ms + limits.tick_ms - monotonic(), 0));
  }
}
