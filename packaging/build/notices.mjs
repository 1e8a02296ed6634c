// Collects the license files of the third-party code in the programs, and writes them to dist/notices.
import { existsSync, mkdirSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';

const LICENSE_FILE = /^(?:(?:un)?licen[cs]e|copying|copyright|notice)(?:[-_.].*)?$/i;
const SOURCE_FILE = /\.(?:rs|[cm]?[jt]s)$/;
/** Other packages, and hidden directories such as `.github`. */
const SKIPPED_DIRECTORY = /^(?:node_modules$|\.)/;
const RULE = '='.repeat(80);

/** Converts CRLF line endings, about which rpmlint warns. */
const readText = (path) => readFileSync(path, 'utf8').replaceAll('\r\n', '\n');

/** @typedef {import('./notices.d.mts').Component} Component */

/**
 * Finds the crates that the workspace links. It omits development dependencies, build dependencies and macros.
 * @param {import('./notices.d.mts').CargoMetadata} metadata the output of `cargo metadata`
 * @returns {Component[]}
 */
export function linkedCrates({ packages, resolve: { nodes }, workspace_members }) {
  const macros = packages.filter(({ targets }) => targets.some(({ kind }) => kind.includes('proc-macro')));
  const linked = new Set(workspace_members);
  // The loop also visits the crates that it adds.
  for (const id of linked) {
    for (const { pkg, dep_kinds } of nodes.find((node) => node.id === id).deps) {
      const isNormal = dep_kinds.some(({ kind }) => kind === null);
      if (isNormal && !macros.some((macro) => macro.id === pkg)) linked.add(pkg);
    }
  }
  return packages
    .filter(({ id }) => linked.has(id) && !workspace_members.includes(id))
    .map(({ name, version, license, manifest_path }) => ({
      name,
      version,
      license,
      directory: dirname(manifest_path),
    }));
}

/**
 * Finds the npm packages that the bundles contain.
 * @param {readonly string[]} sources the input files in esbuild's metafile
 * @returns {Component[]}
 */
export function bundledPackages(sources) {
  const directories = sources.flatMap((source) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(source) ?? []);
  const packages = [...new Set(directories)].map((directory) => {
    const { name, version, license } = JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8'));
    return [`${name}@${version}`, { name, version, license, directory }];
  });
  // npm can install one version in several directories.
  return [...new Map(packages).values()];
}

/**
 * Includes the files in subdirectories, because some crates contain a C library with its own license.
 * @param {string} directory
 * @returns {string[]}
 */
function licenseFiles(directory) {
  return readdirSync(directory, { withFileTypes: true }).flatMap((entry) => {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) return SKIPPED_DIRECTORY.test(entry.name) ? [] : licenseFiles(path);
    return LICENSE_FILE.test(entry.name) && !SOURCE_FILE.test(entry.name) ? [path] : [];
  });
}

/**
 * Lists the components with the text of their license files. A repeated text refers to its first occurrence.
 * @param {string} title
 * @param {readonly Component[]} components
 * @returns {string}
 * @throws if a component has no license file
 */
export function formatNotices(title, components) {
  const firstUse = new Map();
  const sorted = components.toSorted((one, other) => one.name.localeCompare(other.name, 'en'));
  const sections = sorted.flatMap(({ name, version, license, directory }) => {
    const files = licenseFiles(directory).sort();
    if (files.length === 0)
      throw new Error(`${name} ${version} has no license file in ${directory}: use a version that has one`);
    const texts = files.map((path) => {
      const file = relative(directory, path);
      const text = readText(path).trimEnd();
      if (firstUse.has(text)) return `--- ${file}: the same text as ${firstUse.get(text)}`;
      firstUse.set(text, `${file} of ${name} ${version}`);
      return `--- ${file}\n\n${text}`;
    });
    return [`${RULE}\n${name} ${version}${license ? ` (${license})` : ''}\n${RULE}`, ...texts];
  });
  return `${[title, ...sections].join('\n\n')}\n`;
}

/**
 * @param {string} executable the path of Node.js
 * @returns {string | undefined} its license, which includes those of its libraries
 */
export function nodeLicense(executable) {
  const prefix = resolve(executable, '../..');
  const places = ['LICENSE', 'share/doc/nodejs/LICENSE', 'share/licenses/nodejs/LICENSE'];
  const path = places.map((place) => join(prefix, place)).find((one) => existsSync(one));
  return path === undefined ? undefined : readText(path);
}

/**
 * @param {string} name a file name in dist/notices
 * @param {string} text
 */
export function writeNotices(name, text) {
  const directory = new URL('../../dist/notices/', import.meta.url);
  mkdirSync(directory, { recursive: true });
  writeFileSync(new URL(name, directory), text);
}
