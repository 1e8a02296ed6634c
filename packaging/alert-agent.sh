#!/bin/sh
# The agent for `pcs alert create`. See docs/reference/alerts.md.
#
# Pacemaker runs it for each event and recipient, also in the middle of a failover. It therefore only queues one run of
# `kemari send-alerts`, which reads the state of all VMs. That run outlasts the agent, so that it neither meets the
# alert's timeout nor delays a shutdown of Pacemaker.
# shellcheck disable=SC2154  # Pacemaker sets the variables CRM_alert_*.

case $CRM_alert_kind in
  node | fencing) ;;
  resource)
    # The status 1 means that Pacemaker has cancelled a monitor.
    case $CRM_alert_task:$CRM_alert_status:$CRM_alert_rc:$CRM_alert_target_rc in
      *:1:*:* | monitor:0:0:0) exit 0 ;;
      # An event does not name the resource's agent, but only a VM has this attribute.
      start:0:0:0 | stop:0:0:0) attrd_updater -Q -A -n "kemari-$CRM_alert_rsc-disk" >/dev/null 2>&1 || exit 0 ;;
      start:* | stop:* | promote:* | demote:* | monitor:*) ;;
      *) exit 0 ;;
    esac
    ;;
  *) exit 0 ;;
esac

# Pacemaker creates this directory for the user hacluster.
lock=${KEMARI_ALERT_LOCK_DIR:-/run/crm}/kemari-alert-$(printf %s "$CRM_alert_recipient" | cksum | tr ' ' -)
exec 8>"$lock.queued" 9>"$lock.running"
# A run that is already queued will see the result of this event too.
flock --nonblock 8 || exit 0
{
  # A failover is usually over by then.
  sleep 10
  flock 9
  flock --unlock 8
  nice "${0%/*}/kemari" send-alerts 2>&1 8>&- | logger --tag kemari --priority daemon.err --prio-prefix 8>&- 9>&-
} </dev/null >/dev/null 2>&1 &
