#!/usr/bin/env node
// `kemari-install-agent [--uninstall]`: installs this npm package's files where Pacemaker looks for them. The agent
// runs on the Node.js that runs this command.
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';

const script = fileURLToPath(new URL('../install.sh', import.meta.url));
const given = process.argv.slice(2);
if (given.includes('--help')) {
  console.log('Usage: kemari-install-agent [--destdir DIR] [--uninstall]');
  console.log('Installs the resource agent ocf:kemari:vm. Run it as root after each npm install of Kemari.');
  process.exit(0);
}
const { status, error } = spawnSync('bash', [script, '--node', process.execPath, ...given], {
  stdio: 'inherit',
});
if (error) console.error(`failed to run ${script}: ${error.message}`);
process.exit(status ?? 1);
