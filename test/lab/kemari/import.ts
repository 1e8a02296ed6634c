// Imports a domain together with its libvirt secrets.
import type { Lab } from '../lab.js';
import { domainPath, writeDomain } from './domain.js';

export interface LibvirtSecret {
  readonly uuid: string;
  /** The <usage> element. */
  readonly usage: string;
  readonly value: Buffer;
}

/** Stores the secrets as libvirt does, runs kemari import on n1, and copies its files to the other hosts. */
export async function importWithSecrets(
  lab: Lab,
  resource: string,
  xml: string,
  secrets: readonly LibvirtSecret[],
): Promise<string> {
  const n1 = lab.node('n1');
  const store = (name: string, input: string) =>
    n1.run(['bash', '-c', 'umask 077; mkdir -p "${0%/*}"; cat >"$0"', `/etc/libvirt/secrets/${name}`], {
      input,
    });
  for (const { uuid, usage, value } of secrets) {
    await store(`${uuid}.xml`, `<secret ephemeral='no' private='yes'><uuid>${uuid}</uuid>${usage}</secret>`);
    await store(`${uuid}.base64`, value.toString('base64'));
  }
  await writeDomain(lab, 'original', xml);
  const report = await n1.run(['kemari', 'import', domainPath('original'), domainPath(resource)]);
  const archive = await n1.run(['bash', '-c', 'tar -C /etc/kemari -c . | base64']);
  for (const node of lab.machines.slice(1))
    await lab.node(node).run(['bash', '-c', 'base64 -d | tar -C /etc/kemari -xp'], { input: archive });
  return report;
}
