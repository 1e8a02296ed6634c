// Copies random files on the disk of a guest with `kemari.shell=1`, and checks each copy.
import { expect } from 'vitest';
import { openShell, type ShellSession } from '../../lab/kemari/shell-session.js';
import type { Lab } from '../../lab/lab.js';
import { waitFor } from '../../lab/wait-for.js';

/** The four files have 4 MiB each. They start at 1,536 MiB, behind the entries of the write verifier, and their copy follows them. */
const CREATE = 'dd status=none if=/dev/urandom of=/dev/vda bs=4M count=4 seek=384 iflag=fullblock conv=fsync';
const COPY = `sum() { dd status=none if=/dev/vda bs=4M count=1 skip=$1 iflag=direct | md5sum; }
for file in 384 385 386 387; do sum $file >/sum$file; done
while true; do for file in 384 385 386 387; do
  dd status=none if=/dev/vda of=/dev/vda bs=4M count=1 skip=$file seek=388 iflag=direct conv=fsync
  if sum 388 | cmp -s - /sum$file; then echo equal; else echo wrong; fi
done; done`;

export class FileCopies {
  readonly #shell: ShellSession;

  private constructor(shell: ShellSession) {
    this.#shell = shell;
  }

  static async start(lab: Lab): Promise<FileCopies> {
    const shell = await openShell(lab);
    expect(await shell.run(`${CREATE}; : >/copies; (${COPY}) >>/copies 2>&1 </dev/null & true`)).toBe('');
    return new FileCopies(shell);
  }

  /** Waits for two more copies. Fails if any copy so far was wrong. */
  async expectProgress(): Promise<void> {
    const count = async (): Promise<number> => Number(await this.#shell.run('wc -l </copies'));
    const wanted = (await count()) + 2;
    await waitFor('two more copies', async () => (await count()) >= wanted, {
      timeout_ms: 120_000,
      interval_ms: 500,
    });
    expect(await this.#shell.run('sort -u /copies')).toBe('equal');
  }

  async stop(): Promise<void> {
    await this.expectProgress();
    await this.#shell.run('kill $!');
    await this.#shell.close();
  }
}
