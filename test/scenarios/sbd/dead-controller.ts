// Stands in for a management controller that has lost power with its node.
import type { Site } from '../../host-vm/site/site.js';

const AGENT = 'fence_dead_controller';
/** `fence_ipmilan` gives up after about 20 s. The monitor passes, as it does before the power cut. */
const SCRIPT = `#!/bin/sh
[ $# = 0 ] && action=$(sed -n 's/^action=//p') || action=$2
case $action in
metadata) echo '<resource-agent name="${AGENT}" shortdesc="A dead controller"><parameters/><actions>
  <action name="on"/><action name="off"/><action name="reboot"/><action name="monitor"/><action name="metadata"/>
  </actions></resource-agent>' ;;
monitor | validate-all) ;;
*) logger -t ${AGENT} "$action gets no answer"; sleep 20; exit 1 ;;
esac
`;

/** Creates the fence device `ipmi-NODE` for each node. */
export async function addDeadControllers(site: Site): Promise<void> {
  const install = ['sh', '-ec', 'cat >$0; chmod 755 $0; sync', `/usr/sbin/${AGENT}`];
  for (const node of site.nodes) await site.node(node).run(install, { input: SCRIPT });
  for (const node of site.nodes)
    await site.node('n1').run(['pcs', 'stonith', 'create', `ipmi-${node}`, AGENT, `pcmk_host_list=${node}`]);
}

/** Counts the requests that `node` has sent to a controller in vain. */
export async function unansweredRequests(site: Site, node: string): Promise<number> {
  return (await site.node(node).log('journal')).split('gets no answer').length - 1;
}
