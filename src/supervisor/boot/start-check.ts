// Runs `kemari check-start` when one of its inputs has changed. Child processes access the files, because a process that is
// blocked on a hung disk cannot exit.
import { isDeepStrictEqual } from 'node:util';
import { execa } from 'execa';
import { quote } from '../../common/error.js';
import { KeptResult } from '../../common/kept-result.js';
import type { ResourcePaths } from '../../common/paths.js';
import { selfCommand } from '../../common/self-command.js';
import { fingerprintOf } from '../../host/file-fingerprint.js';
import { takeStartInputs, type StartInputs } from '../../state/start-inputs.js';

interface Outcome {
  readonly obstacle: string | undefined;
  /** The check has passed, and the fingerprint has covered all of its inputs. */
  readonly is_covered: boolean;
}

export class StartCheck {
  readonly #paths: ResourcePaths;
  readonly #command: readonly [string, ...string[]];
  readonly #outcome = new KeptResult<Outcome>(({ is_covered }) => is_covered);
  /** Those of the last check. Undefined if it has failed, or depends on more than files. */
  #inputs: StartInputs | undefined;

  constructor(paths: ResourcePaths, command = selfCommand()) {
    this.#paths = paths;
    this.#command = command;
  }

  /** Returns why the instance could not start again. Waits for as long as its storage hangs. */
  async obstacle(): Promise<string | undefined> {
    const fingerprint = this.#inputs && (await fingerprintOf(this.#inputs));
    return (await this.#outcome.get(fingerprint, () => this.#run())).obstacle;
  }

  async #run(): Promise<Outcome> {
    const [program, ...args] = this.#command;
    const { failed, stdout, stderr, shortMessage } = await execa(
      program,
      [...args, 'check-start', this.#paths.resource],
      { reject: false, stdin: 'ignore' },
    );
    const failure = failed ? `kemari fails: reinstall it (${quote(stderr || (shortMessage ?? ''))})` : stdout;
    const covered = this.#inputs;
    const inputs = await takeStartInputs(this.#paths);
    this.#inputs = failure === '' ? inputs : undefined;
    return { obstacle: failure || undefined, is_covered: isDeepStrictEqual(this.#inputs, covered) };
  }
}
