// Configures one fence device per node. A single cibadmin call avoids the long period without fencing that a series of
// pcs commands would cause.
import type { Lab } from './lab.js';

function device(node: string, duration_s: number): string {
  const id = `fence-${node}`;
  return `<primitive id="${id}" class="stonith" type="fence_lab">
  <instance_attributes id="${id}-attributes">
    <nvpair id="${id}-plug" name="plug" value="${node}"/>
    <nvpair id="${id}-duration" name="duration_s" value="${duration_s}"/>
    <nvpair id="${id}-hosts" name="pcmk_host_list" value="${node}"/>
  </instance_attributes>
  <operations><op id="${id}-monitor" name="monitor" interval="60s" timeout="20s"/></operations>
</primitive>`;
}

const PROPERTIES: Readonly<Record<string, string>> = {
  'stonith-enabled': 'true',
  'stonith-timeout': '20s',
  'cluster-recheck-interval': '60s',
};

export async function configureFencing(lab: Lab): Promise<void> {
  const properties = Object.entries(PROPERTIES).map(
    ([name, value]) => `<nvpair id="lab-${name}" name="${name}" value="${value}"/>`,
  );
  // No node runs the device that fences itself.
  const constraints = lab.machines.map(
    (node) =>
      `<rsc_location id="fence-${node}-elsewhere" rsc="fence-${node}" node="${node}" score="-INFINITY"/>`,
  );
  const configuration = `<configuration>
<crm_config><cluster_property_set id="lab-properties">${properties.join('')}</cluster_property_set></crm_config>
<resources>${lab.machines.map((node) => device(node, lab.settings.fence_duration_s)).join('')}</resources>
<constraints>${constraints.join('')}</constraints>
</configuration>`;
  const command = ['cibadmin', '--modify', '--allow-create', '--xml-text', configuration];
  await lab.node(lab.nodes[0] ?? '').run(command);
}
