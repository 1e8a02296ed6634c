import yargs, { type Argv } from 'yargs';
import { AgentError } from '../common/error.js';
import type { Environment } from '../common/paths.js';
import { version } from '../common/version.js';
import { writeAll } from '../common/write-all.js';
import { commands, groups } from './commands.js';
import type { Command, ParsedArguments } from './commands/command.js';
import { overview, usageOf } from './help.js';

function declare(parser: Argv, command: Command): void {
  parser.usage(`Usage: $0 ${usageOf(command)}\n\n${command.description ?? `${command.summary}.`}`);
  for (const { name, required, summary } of command.arguments ?? []) {
    parser.positional(name, { type: 'string', describe: summary });
    // Without this, yargs turns the argument - into an empty string.
    if (required) parser.nargs(name, 1);
  }
  for (const { name, value, summary } of command.options ?? [])
    parser.option(name, { type: 'string', requiresArg: true, describe: `${value}: ${summary}` });
  for (const { name, summary } of command.switches ?? [])
    parser.option(name, { type: 'boolean', describe: summary });
  const sections = {
    'Examples:': command.examples?.map(([line, meaning]) => `  # ${meaning}\n  ${line}`),
    'Exit codes:': command.codes?.map(([code, meaning]) => `  ${code}  ${meaning}`),
  };
  for (const [title, lines] of Object.entries(sections))
    if (lines) parser.epilogue([title, ...lines].join('\n'));
}

function givenOf(command: Command, parsed: Readonly<Record<string, unknown>>): ParsedArguments {
  const strings = (name: string) => [parsed[name]].flat().filter((value) => typeof value === 'string');
  return {
    arguments: (command.arguments ?? []).flatMap(({ name }) => strings(name)),
    switches: new Set(command.switches?.map(({ name }) => name).filter((name) => parsed[name] === true)),
    options: new Map(command.options?.map(({ name }) => [name, strings(name)])),
  };
}

/** Parses an operator's command line with yargs and runs the command. */
export async function runByYargs(argv: readonly string[], env: Environment): Promise<number> {
  const visible = commands.filter(({ kind }) => kind !== 'internal');
  const named = visible.find(({ name }) => name === argv.find((word) => !word.startsWith('-')));
  if (!named && (argv.includes('--help') || argv.includes('-h'))) {
    writeAll(1, overview(groups, commands));
    return 0;
  }
  let selected: (() => Promise<number>) | undefined;
  const parser = yargs([...argv])
    .scriptName('kemari')
    .version(version)
    .help()
    .alias('help', 'h')
    .strict()
    .exitProcess(false)
    .demandCommand(1, 'missing command')
    .fail((message: string | null) => {
      const help = named ? `kemari ${named.name} --help` : 'kemari --help';
      throw new AgentError('unknown-command', `${message ?? 'invalid usage'}: see ${help}`);
    });
  for (const command of visible) {
    parser.command(
      usageOf(command),
      command.summary,
      (inner) => {
        declare(inner, command);
      },
      (parsed) => {
        selected = () => command.run(env, givenOf(command, parsed));
      },
    );
  }
  await parser.parseAsync();
  if (selected) return await selected();
  // yargs writes help asynchronously. Flush it before the process exits.
  await new Promise<void>((resolve) => {
    process.stdout.write('', () => {
      resolve();
    });
  });
  return 0;
}
