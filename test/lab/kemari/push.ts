// Pushes a declaration as configuration management does: it rebuilds the resources in a copy of the CIB and applies the
// difference. The fence devices, the cluster properties and the sync addresses count as declared.
import type { Lab } from '../lab.js';
import { waitFor } from '../wait-for.js';

const UNDECLARED = [
  "//resources/*[not(@class='stonith')]",
  "//constraints/*[not(starts-with(@id,'fence-'))]",
  '//rsc_defaults',
  "//nodes//nvpair[@name='standby']",
].join('|');

/**
 * @param declaration lines of pcs commands
 * @returns the difference that was applied, or '' if there was none
 */
export async function pushDeclaration(lab: Lab, node: string, declaration: string): Promise<string> {
  const script = `cd "$(mktemp -d)"
    trap 'rm -r "$PWD"' EXIT
    cibadmin --query | tee old.xml >new.xml
    CIB_file=new.xml cibadmin --delete-all --force --xpath "${UNDECLARED}" >&2
    pcs() { command pcs -f new.xml "$@" >&2; }
    ${declaration}
    crm_diff --no-version --original old.xml --new new.xml >diff.xml && exit
    cibadmin --patch --xml-file diff.xml
    cat diff.xml`;
  const difference = await lab.node(node).run(['sh', '-ec', script], { timeout_ms: 120_000 });
  await lab.note(node, 'pushed the declaration');
  return difference.trim();
}

const ADDED = ['interleave', 'resource-stickiness', 'priority', 'kemari-sync-port', 'cpu', 'hv_memory'];

/** Waits until a VM with the README's declaration has all settings that the agent adds. */
export async function waitForAddedSettings(lab: Lab, node: string, resource: string): Promise<void> {
  const pairs = ADDED.map((name) => `[.//nvpair[@name='${name}']]`).join('');
  const xpath = `//clone[@id='${resource}-clone']${pairs}[count(.//op[@on-fail='demote'])=2]`;
  const query = () => lab.node(node).run(['cibadmin', '--query', '--xpath', xpath]);
  await waitFor(`the added settings of ${resource}`, query, { timeout_ms: 60_000, interval_ms: 500 });
}
