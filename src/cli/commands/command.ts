import type { Environment } from '../../common/paths.js';

/** A command of `kemari`. Each command loads its code only when it runs. */
export interface Command {
  readonly name: string;
  readonly summary: string;
  /** Replaces the summary in the command's own help and in the man page. */
  readonly description?: string;
  /** An OCF action reads the environment, yargs parses an operator command, and the help omits internal commands. */
  readonly kind: 'action' | 'operator' | 'internal';
  readonly arguments?: readonly {
    readonly name: string;
    readonly required: boolean;
    readonly summary: string;
  }[];
  readonly switches?: readonly { readonly name: string; readonly summary: string }[];
  /** Options that take a value. Each may be repeated. */
  readonly options?: readonly { readonly name: string; readonly value: string; readonly summary: string }[];
  readonly examples?: readonly (readonly [command: string, meaning: string])[];
  /** Exit codes that replace OCF's. Any error of such a command exits with 1. */
  readonly codes?: readonly (readonly [code: number, meaning: string])[];
  run(env: Environment, given: ParsedArguments): Promise<number>;
}

export interface ParsedArguments {
  readonly arguments: readonly string[];
  readonly switches: ReadonlySet<string>;
  readonly options: ReadonlyMap<string, readonly string[]>;
}

/** Operator commands that `kemari --help` lists under one title. */
export interface CommandGroup {
  readonly title: string;
  readonly commands: readonly Command[];
}
