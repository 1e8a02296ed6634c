import type { Command } from './commands/command.js';

/** The compgen option that completes a positional argument, by the argument's name. */
function argumentWords({ arguments: positionals = [] }: Command): string {
  if (positionals.some(({ name }) => name === 'resource')) return '-W "$(ls /run/kemari 2>/dev/null)"';
  return positionals.length > 0 ? '-f' : '-W ""';
}

function branch(command: Command): string {
  const { name, options = [], switches = [] } = command;
  const flags = [...options, ...switches, { name: 'help' }].map((one) => `--${one.name}`);
  return `    ${name}) flags='${flags.join(' ')}' words=(${argumentWords(command)}) ;;`;
}

/** The Bash completion for the operator commands. */
export function bashCompletion(commands: readonly Command[]): string {
  const operator = commands.filter(({ kind }) => kind === 'operator');
  return [
    '# Bash completion for kemari(8).',
    '_kemari() {',
    '  local current=${COMP_WORDS[COMP_CWORD]} command= flags= words=(-W "")',
    '  ((COMP_CWORD == 1)) || command=${COMP_WORDS[1]}',
    '  case $command in',
    `    '') flags='--help --version' words=(-W '${operator.map(({ name }) => name).join(' ')}') ;;`,
    ...operator.map(branch),
    '  esac',
    '  [[ $current != -* ]] || words=(-W "$flags")',
    '  [[ ${words[0]} != -f ]] || compopt -o filenames 2>/dev/null',
    '  mapfile -t COMPREPLY < <(compgen "${words[@]}" -- "$current")',
    '}',
    'complete -F _kemari kemari',
    '',
  ].join('\n');
}
