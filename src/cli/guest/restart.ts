// `kemari reboot` and `kemari reset`. QEMU keeps running, so the replica stays valid.
import { shutdownMode } from '../../actions/shutdown-mode.js';
import { AgentError, quote } from '../../common/error.js';
import type { Environment } from '../../common/paths.js';
import { writeAll } from '../../common/write-all.js';
import { withEngine } from '../../engine/client.js';
import type { ShutdownMode } from '../../engine/power-off.js';
import { recordedParameters } from '../../pacemaker/workarounds/parameter-record.js';
import { parameters } from '../../pacemaker/parameters.js';
import { requireLocalGuest } from './local-guest.js';

export async function reboot(
  name: string,
  modeOption: string | undefined,
  env: Environment,
): Promise<number> {
  const given = modeOption === undefined ? undefined : parseMode(modeOption);
  const { paths } = await requireLocalGuest('reboot', name, env);
  const mode = given ?? shutdownMode(recordedParameters(paths.run_dir));
  await withEngine(paths.engine_socket, (engine) => engine.rebootGuest(mode === 'agent'));
  writeAll(1, `${paths.resource} was asked to shut down. It boots again as soon as it is off.\n`);
  return 0;
}

export async function reset(name: string, env: Environment): Promise<number> {
  const { paths } = await requireLocalGuest('reset', name, env);
  await withEngine(paths.engine_socket, (engine) => engine.resetGuest());
  writeAll(1, `${paths.resource} was reset.\n`);
  return 0;
}

function parseMode(text: string): ShutdownMode {
  const parsed = parameters.shutdown_mode.kind.parse(text);
  if ('value' in parsed) return parsed.value;
  throw new AgentError('unknown-command', `--mode is "${quote(text)}": use acpi or agent`);
}
