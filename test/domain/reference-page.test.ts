// Generates the tables of docs/reference/domain-xml.md. To update them: npx vitest run test/domain/reference-page --update
import { readFile } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { DEVICES, GLOBALS } from '../../src/domain/qemu-arguments.js';
import { ADAPTED } from '../../src/domain/support/adapted.js';
import { MINOR } from '../../src/domain/support/minor.js';
import { REFUSED } from '../../src/domain/support/refused.js';
import type { RefusedRow, Row } from '../../src/domain/support/row.js';
import { SUPPORTED } from '../../src/domain/support/supported.js';
import { pathsOf } from '../../src/domain/support/table.js';

const PAGE = fileURLToPath(new URL('../../docs/reference/domain-xml.md', import.meta.url));
const MARKER =
  '<!-- test/domain/reference-page.test.ts generates the rest of this page from src/domain/support. -->';

const code = (text: string): string => `\`${text}\``;
const xmlOf = (row: Row): string => [...pathsOf(row).map(code), ...(row.xml ? [row.xml] : [])].join('; ');
const markdown = (message: string): string => message.replace(/<[^>]+>([^ <]+<\/\w+>)?/g, code);

function section(title: string, header: readonly string[], rows: readonly (readonly string[])[]): string {
  const lines = [header, header.map(() => '---'), ...rows].map((cells) => `| ${cells.join(' | ')} |\n`);
  return `\n## ${title}\n\n${lines.join('')}`;
}

function tables(): string {
  return [
    section(
      'Supported',
      ['XML', 'Details'],
      SUPPORTED.map((row) => [xmlOf(row), row.details]),
    ),
    section(
      'Adapted',
      ['XML', 'Notice'],
      Object.entries(ADAPTED).map(([feature, row]) => [
        xmlOf(row),
        `${markdown(row.effect)}${MINOR.includes(feature) ? ` (minor: ${code(feature)})` : ''}`,
      ]),
    ),
    section(
      'Refused',
      ['XML', 'Reason', 'Remedy', '`--drop`'],
      Object.entries<RefusedRow>(REFUSED).map(([feature, row]) => [
        xmlOf(row),
        markdown(row.consequence),
        markdown(row.remedy),
        row.isDroppable ? code(feature) : '',
      ]),
    ),
    section(
      'Allowed QEMU devices and properties',
      ['Option', 'Values'],
      [
        ['`-device`', DEVICES.map(code).join(', ')],
        ['`-global`', GLOBALS.map(code).join(', ')],
      ],
    ),
  ].join('');
}

test('docs/reference/domain-xml.md matches the support table', async () => {
  const [introduction = ''] = (await readFile(PAGE, 'utf8')).split(MARKER);
  await expect(`${introduction}${MARKER}\n${tables()}`).toMatchFileSnapshot(PAGE);
});
