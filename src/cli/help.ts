import type { Command } from './commands.js';

/** The command's name and positional arguments, in the notation of yargs. */
export function usageOf({ name, arguments: positionals = [] }: Command): string {
  return [name, ...positionals.map((one) => (one.required ? `<${one.name}>` : `[${one.name}]`))].join(' ');
}

/** The text of `kemari --help`. It fits a terminal of 80 columns and 24 lines. */
export function overview(commands: readonly Command[]): string {
  const operator = commands.filter(({ kind }) => kind === 'operator');
  const actions = commands.filter(({ kind }) => kind === 'action');
  const width = Math.max(...operator.map((command) => usageOf(command).length));
  return [
    'Usage: kemari COMMAND [OPTIONS]',
    'Keeps a virtual machine and its TCP connections running when its host fails.',
    '',
    'Commands:',
    ...operator.map((command) => `  kemari ${usageOf(command).padEnd(width)}  ${command.summary}`),
    '',
    'OCF actions, which Pacemaker runs as ocf:kemari:vm:',
    `  ${actions.map(({ name }) => name).join(' ')}`,
    '',
    'More information:',
    '  kemari COMMAND --help  Options and examples',
    '  kemari --version       Version number',
    '  man ocf_kemari_vm      Resource parameters, actions and exit codes',
    '  /usr/share/doc/kemari  Manual, including docs/troubleshooting.md',
    '',
  ].join('\n');
}
