// Generates docs/reference/parameters.md from the parameter table and checks that the file is current.
import { expect, test } from 'vitest';
import { parameterGroups, type parameterList } from '../../src/pacemaker/parameters.js';

const HEADER = `# Resource parameters

<!-- Generated from src/pacemaker/parameters.ts. To update: npx vitest run test/pacemaker/parameter-reference.test.ts --update -->

All parameters of \`ocf:kemari:vm\` are optional. Most VMs need only \`disk_mode\`, and the \`witness\` that \`kemari tune\` sets.
Change one with \`pcs resource update vm1 NAME=VALUE\`.
No change reboots the guest. A change applies to the running VM at once, unless this page says that it applies at the next cold boot. See [Changing parameters](../changes.md#parameters).
`;

const SYNTAX = `Values have this syntax:

- Keywords and units are case-insensitive. Surrounding spaces are ignored. An empty value selects the default.
- A time takes the unit \`us\`, \`ms\`, \`s\`, \`min\` or \`h\`, as in \`1.5s\`. A number without a unit is in seconds.
- A size takes the unit \`K\`, \`M\` or \`G\`, as in \`100M\`, \`100MB\` or \`100MiB\`. All are powers of 1024. A number without a unit is in MiB.
- A rate is a size with an optional \`/s\`. Bit rates such as \`100Mb/s\` are rejected.
- A percentage may end in \`%\`.
- A boolean is \`true\`, \`yes\`, \`on\`, \`y\` or \`1\`, or \`false\`, \`no\`, \`off\`, \`n\` or \`0\`.
`;

function section([
  name,
  { kind, fallback, needs_cold_boot = false, long },
]: (typeof parameterList)[number]): string {
  const values = kind.words?.map((word) => `\`${String(word)}\``).join(', ') ?? kind.noun ?? kind.type;
  const facts = [
    `Value: ${values}.`,
    ...(fallback === '' ? [] : [`Default: \`${fallback}\`.`]),
    ...(needs_cold_boot ? ['Applies at the next cold boot.'] : []),
  ];
  const description = long.replaceAll('\n', ' ').replaceAll('"', '`');
  return `### ${name}\n\n${facts.join(' ')}\n\n${description}\n`;
}

function page(): string {
  const groups = parameterGroups();
  const index = groups.map(
    ({ title, members }) =>
      `| ${title} | ${members.map(([name]) => `[\`${name}\`](#${name})`).join(', ')} |\n`,
  );
  const sections = groups.flatMap(({ title, members }) => [`## ${title}\n`, ...members.map(section)]);
  return [HEADER, `| Group | Parameters |\n|---|---|\n${index.join('')}`, SYNTAX, ...sections].join('\n');
}

test('docs/reference/parameters.md matches the parameter table', async () => {
  await expect(page()).toMatchFileSnapshot('../../docs/reference/parameters.md');
});
