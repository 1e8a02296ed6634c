// Builds the agent: its bundles, dist/kemari, the license notices, the man pages and the shell completion.
// dist/kemari is a single executable if the running Node.js can make one. Otherwise it is a script that runs the
// bundles on that Node.js.
import { execFile } from 'node:child_process';
import { chmod, copyFile, mkdir, rename, rm, writeFile } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { bundle } from './bundle.mjs';
import { buildExecutable, supportsExecutable } from './executable.mjs';
import { bundledPackages, formatNotices, nodeLicense, writeNotices } from './notices.mjs';

const run = promisify(execFile);
process.chdir(fileURLToPath(new URL('../..', import.meta.url)));

const [major, minor] = process.versions.node.split('.').map(Number);
if (major < 20 || (major === 20 && minor < 19)) {
  console.error(
    `Kemari needs Node.js 20.19 or later, but this is ${process.version}: install a newer Node.js`,
  );
  process.exit(1);
}

await mkdir('dist/build', { recursive: true });
const { main, program } = await bundle('dist/kemari.cjs');
const packages = bundledPackages([...main, ...program]);
writeNotices('npm.txt', formatNotices('The kemari command contains these npm packages.', packages));
// npm installs this file as the command.
await writeFile('dist/kemari-npm.cjs', "#!/usr/bin/env node\nrequire('./kemari.cjs');\n");

const unfinished = 'dist/build/kemari';
const isExecutable = await supportsExecutable();
await rm('dist/notices/nodejs.txt', { force: true });
if (isExecutable) {
  await buildExecutable(unfinished);
  const license = nodeLicense(process.execPath);
  if (license !== undefined) writeNotices('nodejs.txt', license);
  else
    console.warn(`warning: ${process.execPath} has no LICENSE: to build packages, use one from nodejs.org`);
  await rm('dist/node-path', { force: true });
} else {
  await writeFile(unfinished, (await run('bash', ['packaging/launcher.sh', process.execPath])).stdout);
  await chmod(unfinished, 0o755);
  await writeFile('dist/node-path', `${process.execPath}\n`);
}
// Renamed into place, so that a kemari that is running keeps its file.
await rename(unfinished, 'dist/kemari');

await copyFile('src/pacemaker/resource-agent.dtd', 'dist/resource-agent.dtd');
for (const [file, ...command] of [
  ['ocf_kemari_vm.7', 'man', 'agent'],
  ['kemari.8', 'man', 'program'],
  ['kemari.bash', 'completion'],
]) {
  await writeFile(`dist/${file}`, (await run('dist/kemari', command)).stdout);
}
console.log(
  isExecutable ? 'built dist/kemari' : `built dist/kemari, which needs ${process.execPath} at run time`,
);
