import { expect, test } from 'vitest';
import { requireClusterNode } from '../../src/actions/cluster-checks.js';
import { attributesOfNodes, namesOfNodes, parseCib } from '../../src/pacemaker/cib.js';
import { viewCluster } from '../../src/pacemaker/cluster-view.js';
import { nonPowerFenceAgent } from '../../src/pacemaker/power-fencing.js';

const address =
  '<instance_attributes><nvpair name="kemari-sync-address" value="10.0.0.9"/></instance_attributes>';
const cib = parseCib(`<cib><configuration>
  <nodes>
    <node id="1" uname="n1">${address}</node><node id="2" uname="n2" type="member"/>
    <node id="edge" uname="edge" type="remote">${address}</node>
  </nodes>
  <resources>
    <primitive id="power" class="stonith" type="fence_ipmilan"/><primitive id="scsi" class="stonith" type="fence_scsi"/>
    <clone id="vm1-clone"><primitive id="vm1" class="ocf" provider="kemari" type="vm"/></clone>
  </resources>
  <fencing-topology>
    <fencing-level target="n1" devices="power,scsi"/><fencing-level target="n2" devices="power,scsi"/>
  </fencing-topology>
</configuration><status>
  <node_state uname="n1"/><node_state uname="n2"/>
  <node_state uname="edge" remote_node="true"/><node_state uname="container" remote_node="true"/>
</status></cib>`);

test('remote and guest nodes are not peers', () => {
  expect(namesOfNodes(cib)).toEqual(['n1', 'n2']);
  expect([...attributesOfNodes(cib, 'kemari-sync-address').keys()]).toEqual(['n1']);
  expect([...viewCluster(cib, 'vm1').nodes.keys()]).toEqual(['n1', 'n2']);
});

test('the fencing of a remote node does not matter', () => {
  expect(nonPowerFenceAgent(cib)).toBeUndefined();
});

test('a start on a remote node is refused with the command that avoids the node', () => {
  const on = (node: string) => () => {
    requireClusterNode(cib, { OCF_RESOURCE_INSTANCE: 'vm1', OCF_RESKEY_CRM_meta_on_node: node });
  };
  expect(on('n1')).not.toThrow();
  expect(on('container')).toThrow(/Pacemaker Remote node.*pcs resource ban vm1-clone container$/);
});
