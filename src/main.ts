import { reportErrors } from './cli/report-errors.js';
import { searchPath } from './common/search-path.js';
import { raiseExecutorShare } from './pacemaker/workarounds/cpu-share.js';
import { overlongReason } from './pacemaker/exit-reason.js';
import type { Program } from './program.js';

let loaded: Program | undefined;

/**
 * The entry bundle contains only monitor and meta-data, so that they start quickly. Other commands load the full
 * program.
 */
async function program(): Promise<Program> {
  return (loaded ??= (await import('./load-program.js')).loadProgram());
}

async function run(argv: readonly string[]): Promise<number> {
  const [name, ...rest] = argv;
  if (rest.includes('--help')) return await (await program()).run(argv, process.env);
  switch (name) {
    case 'monitor':
      return await reportErrors(async () =>
        (await import('./actions/monitor/index.js')).monitor(process.env, program),
      );
    case 'meta-data':
      return await reportErrors(async () => (await import('./actions/meta-data.js')).metaData());
    default:
      return await (await program()).run(argv, process.env);
  }
}

async function main(argv: readonly string[]): Promise<number> {
  process.env['PATH'] = searchPath(process.env);
  raiseExecutorShare(process.env);
  const code = await run(argv);
  const reason = overlongReason();
  if (loaded !== undefined || reason !== undefined) {
    // A program that fails to load must not change the result of a monitor.
    const full = await program().catch(() => undefined);
    await full?.publishReason(argv, process.env, reason);
  }
  return code;
}

void main(process.argv.slice(2)).then((code) => {
  process.exit(code);
});
