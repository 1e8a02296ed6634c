import { exitMeanings } from '../pacemaker/exit-codes.js';
import { advice, longDescription } from '../pacemaker/metadata.js';
import { parameterGroups, type Parameter } from '../pacemaker/parameters.js';
import { version } from '../common/version.js';
import type { Command } from './commands/command.js';
import { usageOf } from './help.js';

const MANUAL = [
  '.PP',
  'The guide begins at',
  '.IR /usr/share/doc/kemari/docs/README.md .',
  'Messages, limits and formats are in',
  '.IR /usr/share/doc/kemari/docs/reference .',
].join('\n');

/** Escapes text as one roff line that cannot be read as a request. */
function text(words: string): string {
  return words
    .replaceAll('\\', '\\e')
    .replaceAll('-', '\\-')
    .replaceAll('\n', ' ')
    .replace(/^(?=[.'])/, '\\&');
}

function item(head: string, ...lines: readonly string[]): string {
  return ['.TP', `.B ${text(head)}`, ...lines.map(text)].join('\n');
}

function page(
  name: string,
  section: number,
  summary: string,
  parts: readonly (readonly [string, string])[],
): string {
  return [
    `.TH ${name.toUpperCase()} ${section} "" "Kemari ${version}"`,
    '.SH NAME',
    `${text(name)} \\- ${text(summary)}`,
    ...parts.flatMap(([title, body]) => [`.SH ${title}`, body]),
    '',
  ].join('\n');
}

function parameterItem(name: string, { kind, fallback, needs_cold_boot = false, long }: Parameter): string {
  const words = kind.words === undefined ? (kind.noun ?? kind.type) : kind.words.join(' | ');
  const otherwise = fallback === '' ? 'optional' : `default ${fallback}`;
  return item(
    name,
    `(${words}; ${otherwise}${needs_cold_boot ? '; applies at the next cold boot' : ''})`,
    long,
  );
}

/** ocf_kemari_vm(7): generated from the parameter, action and exit code tables. */
export function agentPage(): string {
  const parameters = parameterGroups().flatMap(({ title, members }) => [
    `.SS ${text(title)}`,
    ...members.map(([name, one]) => parameterItem(name, one)),
  ]);
  const actions = advice.map(({ name, timeout, interval, role, depth, on_fail }) =>
    item(
      [
        name,
        ...(role === undefined ? [] : [`(${role})`]),
        ...(depth === undefined ? [] : [`OCF_CHECK_LEVEL=${depth}`]),
      ].join(' '),
      [
        `recommended: timeout ${timeout}`,
        ...(interval === undefined ? [] : [`interval ${interval}`]),
        ...(on_fail === undefined ? [] : [`on-fail ${on_fail}`]),
      ].join(', '),
    ),
  );
  return page('ocf_kemari_vm', 7, 'virtual machine that survives the failure of its host', [
    ['DESCRIPTION', text(longDescription)],
    ['PARAMETERS', parameters.join('\n')],
    ['ACTIONS', actions.join('\n')],
    [
      'EXIT CODES',
      Object.entries(exitMeanings)
        .map(([code, meaning]) => item(code, meaning))
        .join('\n'),
    ],
    ['SEE ALSO', `.BR kemari (8),\n.BR pcs (8),\n.BR crm_mon (8)\n${MANUAL}`],
  ]);
}

/** kemari(8): the operator commands. */
export function commandPage(commands: readonly Command[]): string {
  const items = commands
    .filter(({ kind }) => kind === 'operator')
    .map((command) => {
      const { arguments: positionals = [], options = [], switches = [], examples = [], codes = [] } = command;
      return [
        item(usageOf(command), command.description ?? `${command.summary}.`),
        '.RS',
        ...positionals.map((one) => item(one.name, one.summary)),
        ...options.map((one) => item(`--${one.name} ${one.value}`, one.summary)),
        ...switches.map((one) => item(`--${one.name}`, one.summary)),
        ...examples.map(([line, meaning]) => item(line, meaning)),
        ...codes.map(([code, meaning]) => item(`exit code ${code}`, meaning)),
        '.RE',
      ].join('\n');
    });
  return page('kemari', 8, 'keeps virtual machines running when their hosts fail', [
    ['SYNOPSIS', '.B kemari\n.I COMMAND'],
    [
      'DESCRIPTION',
      text('kemari implements the resource agent ocf:kemari:vm and the operator commands below.'),
    ],
    ['COMMANDS', items.join('\n')],
    ['SEE ALSO', `.BR ocf_kemari_vm (7)\n${MANUAL}`],
  ]);
}
