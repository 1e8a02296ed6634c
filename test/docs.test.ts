import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { groups } from '../src/cli/commands.js';

const root = fileURLToPath(new URL('..', import.meta.url));
const read = (path: string) => readFileSync(join(root, path), 'utf8');
const exists = (path: string) => existsSync(join(root, path));
const captures = (text: string, pattern: RegExp) => [...text.matchAll(pattern)].map(([, one = '']) => one);

function filesIn(directory: string): string[] {
  const names = readdirSync(join(root, directory), { recursive: true, encoding: 'utf8' });
  return names.map((name) => join(directory, name));
}

const manual = filesIn('docs').filter((path) => path.endsWith('.md'));
const guide = manual.filter((path) => dirname(path) === 'docs');
const pages = ['README.md', 'CONTRIBUTING.md', 'test/README.md', 'test/bench/README.md', ...manual];

/** The text of a page without its code blocks. */
const prose = (page: string) => read(page).replace(/```.*?```/gs, '');
const relativeLinks = (page: string) => captures(prose(page), /\]\((?![a-z]+:)([^)]+)\)/g);

/** The anchors that GitHub generates for the headings of a page. */
function anchors(page: string): string[] {
  const headings = captures(prose(page).toLowerCase(), /^#+ (.+)$/gm);
  return headings.map((heading) => heading.replace(/[^\w -]/g, '').replaceAll(' ', '-'));
}

/** The code of a source file without comment lines and inline Rust tests. Joins continued lines. */
function code(path: string): string {
  return read(path)
    .replace(/^#\[cfg\(test\)\]\nmod \w+ \{.*/ms, '')
    .replace(/^\s*(?:\/\/|\/?\*|# ).*$/gm, '')
    .replace(/\\\n\s*/g, '');
}

test.each(pages)('relative links in %s resolve', (page) => {
  const broken = relativeLinks(page).filter((link) => {
    const [path = '', anchor] = link.split('#');
    const target = path === '' ? page : join(dirname(page), path);
    return !exists(target) || (anchor !== undefined && !anchors(target).includes(anchor));
  });
  expect(broken).toEqual([]);
});

test.each([
  ['README.md', 'guide', guide],
  ['docs/README.md', 'manual', manual],
])('%s links to every page of the %s', (page, _part, expected) => {
  const listed = [page, ...relativeLinks(page).map((link) => join(dirname(page), link))];
  expect(listed).toEqual(expect.arrayContaining(expected));
});

test('the guide has at most 30,000 words', () => {
  // Counts as `wc -w docs/*.md` does, so samples and tables count too.
  const words = guide.flatMap((page) => read(page).match(/\S+/g) ?? []);
  expect(words.length, 'move limits, formats and rare cases to docs/reference').toBeLessThanOrEqual(30_000);
});

test('source paths in the manual exist', () => {
  const sourcePath = /`((?:src|native|test|packaging)\/[\w./-]+|[\w/]+\.rs)`/g;
  const paths = pages.flatMap((page) => captures(prose(page), sourcePath));
  expect(paths).not.toEqual([]);
  expect(paths.filter((path) => !exists(path) && !exists(join('native/src', path)))).toEqual([]);
});

const sources = [...filesIn('src'), ...filesIn('native/src')]
  .filter((path) => /\.(?:ts|rs)$/.test(path) && !/\/tests[/.]/.test(path))
  .concat('test/runner/requirements.sh')
  .map(code);

test.each(['docs/troubleshooting.md', 'docs/reference/messages.md'])(
  'the messages in %s exist in the source',
  (page) => {
    const messages = captures(read(page), /^ *\| Message \|.*\n((?: *\|.*\n)+)/gm)
      .flatMap((table) => captures(table, /^ *\|([^|]+)\|/gm))
      .flatMap((firstCell) => captures(firstCell, /`([^`]+)`/g));
    const missing = messages.filter((message) => {
      const fixedParts = message.split('…').map((part) => part.trim());
      return !sources.some((source) => fixedParts.every((part) => source.includes(part)));
    });
    expect(messages).not.toEqual([]);
    expect(missing).toEqual([]);
  },
);

test('the pages and sections that messages cite exist', () => {
  const citations = sources.flatMap((source) => [
    ...source.matchAll(/(?:"([^"\n]+)" in )?(docs\/[\w/-]+\.md)/g),
  ]);
  const broken = citations.filter(
    ([, section, page = '']) =>
      !exists(page) || (section !== undefined && !read(page).includes(`# ${section}\n`)),
  );
  expect(citations).not.toEqual([]);
  expect(broken.map(([citation]) => citation)).toEqual([]);
});

test('the pages that comments and scripts cite exist', () => {
  const citing = ['src', 'native/src', 'ocf', 'packaging']
    .flatMap(filesIn)
    .filter((path) => /\.(?:ts|rs|sh|mjs)$/.test(path));
  const cited = citing.flatMap((path) => captures(read(path), /\b(docs\/[\w/-]+\.md)/g));
  expect(cited.filter((page) => !exists(page))).toEqual([]);
});

test('the command reference links to a description of every command', () => {
  const names = groups.flatMap(({ commands }) => commands.map(({ name }) => name));
  expect(captures(read('docs/reference/commands.md'), /\[`([a-z-]+)`\]\(/g)).toEqual(
    expect.arrayContaining(names),
  );
});
