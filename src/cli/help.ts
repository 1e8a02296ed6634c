import type { Command, CommandGroup } from './commands/command.js';

/** The command's name and positional arguments, in the notation of yargs. */
export function usageOf({ name, arguments: positionals = [] }: Command): string {
  return [name, ...positionals.map((one) => (one.required ? `<${one.name}>` : `[${one.name}]`))].join(' ');
}

/** The text of `kemari --help`. It fits a terminal of 80 columns. */
export function overview(groups: readonly CommandGroup[], commands: readonly Command[]): string {
  const actions = commands.filter(({ kind }) => kind === 'action');
  const width = Math.max(...groups.flatMap((group) => group.commands.map(({ name }) => name.length)));
  const section = ({ title, commands: listed }: CommandGroup): string[] => [
    `${title}:`,
    ...listed.map(({ name, summary }) => `  ${name.padEnd(width)}  ${summary}`),
    '',
  ];
  return [
    'Usage: kemari COMMAND [OPTIONS]',
    'Keeps a virtual machine and its TCP connections running when its host fails.',
    '',
    ...groups.flatMap(section),
    'OCF actions, which Pacemaker runs as ocf:kemari:vm:',
    `  ${actions.map(({ name }) => name).join(' ')}`,
    '',
    'More information:',
    '  kemari COMMAND --help  Purpose, options and examples',
    '  kemari --version       Version number',
    '  man kemari             All commands',
    '  man ocf_kemari_vm      Resource parameters, actions and exit codes',
    '  /usr/share/doc/kemari  Manual: docs/README.md and docs/troubleshooting.md',
    '',
  ].join('\n');
}
