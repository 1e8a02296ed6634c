// Runs in dom0. Installs the packages that its arguments name, and cuts the power of the primary.
import { execa } from 'execa';
import type { Finding } from '../../../src/doctor/finding.js';
import { isInHostVm } from '../../host-vm/host-vm.js';
import type { Lab } from '../../lab/lab.js';
import { domainsOf } from '../../lab/power/xen.js';
import { bootGuest, cutPower, report, say } from '../host-vm-cluster.js';
import { installInDom0 } from './hosts.js';

async function countDomains(primary: string, secondary: string) {
  const { stdout } = await execa('xl', ['list']);
  return { primary: domainsOf(primary, stdout).length, secondary: domainsOf(secondary, stdout).length };
}

/** The verdicts of `kemari doctor` that concern Xen. Its other findings describe the emulated host. */
async function xenVerdicts(lab: Lab, node: string): Promise<string[]> {
  const { stdout } = await lab.exec(node, ['kemari', 'doctor', '--json']);
  const findings = JSON.parse(stdout) as Finding[];
  for (const { verdict, about, says } of findings) say(`doctor: ${verdict}: ${about}: ${says}`);
  const own = findings.filter(({ about }) => about.startsWith('Xen'));
  return own.map(({ verdict, about }) => `${about.replace(` on ${node}`, '')}: ${verdict}`);
}

if (!isInHostVm())
  throw new Error('this program changes /usr and /etc; run it with: npm run test:long -- xen');
say('installing Kemari');
await installInDom0(process.argv.slice(2));
await report('xen', { xen: true }, async (guest) => {
  const primary = await bootGuest(guest, { disk_mode: 'replicated' });
  const secondary = guest.other(primary);
  const observed = await cutPower(guest, primary, async () => ({
    domains_after_power_cut: await countDomains(primary, secondary),
  }));
  const engine: { accel: string; suspend?: string } = await guest.engine(secondary);
  return {
    ...observed,
    accel: engine.accel,
    suspend: engine.suspend,
    doctor: await xenVerdicts(guest.lab, secondary),
    domains_at_end: await countDomains(primary, secondary),
  };
});
