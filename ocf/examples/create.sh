#!/bin/sh
# Creates the resource vm1 with every setting spelled out. Run it once, on one node of a cluster with fencing.
# Apart from sync_address, this command gives the same settings: pcs resource create vm1 ocf:kemari:vm promotable
set -eu

# /etc/kemari/vm1.xml and /etc/kemari/sync.key must be identical on both nodes.
pcs property set stonith-enabled=true

# sync_address keeps checkpoints off the Corosync links.
# on-fail=demote speeds up failover from a hung primary, and keeps the replica after a failed promote.
# interleave and resource-stickiness keep the primary running when a node rejoins.
# notify=true would delay every failover. priority is used by priority-fencing-delay (docs/fencing.md).
pcs resource create vm1 ocf:kemari:vm \
  config=/etc/kemari/vm1.xml \
  sync_address='n1:10.77.2.1;n2:10.77.2.2' \
  op start timeout=90s \
  op stop timeout=120s \
  op promote timeout=120s on-fail=demote \
  op demote timeout=120s \
  op monitor interval=10s timeout=20s role=Unpromoted \
  op monitor interval=5s timeout=20s role=Promoted on-fail=demote \
  op monitor interval=31s timeout=30s role=Promoted OCF_CHECK_LEVEL=20 \
  op reload-agent timeout=120s \
  promotable promoted-max=1 interleave=true resource-stickiness=INFINITY notify=false priority=1

# To check the VM and to switch it over:
#   crm_mon -1A           scores and states
#   kemari status vm1     replication status
#   pcs resource move vm1-clone --promoted
