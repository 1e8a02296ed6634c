# Prometheus alert rules for `kemari metrics`. Every node reports the state of every VM, so the rules aggregate by VM.
# If one Prometheus server watches several clusters, add their distinguishing label to each "by" and "on" clause.
groups:
  - name: kemari
    rules:
      - alert: KemariUnprotected
        expr: >-
          max by (vm) (kemari_vm_protected == bool 0 unless on (instance, vm) kemari_vm_state{state="stopped"} == 1) == 1
          unless on (vm) kemari_vm_protection_off == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: VM {{ $labels.vm }} is not protected
          description: Run "kemari status {{ $labels.vm }}" on a cluster node for the reason and the next step.

      - alert: KemariProtectionOff
        expr: max by (vm) (kemari_vm_protection_off) == 1
        for: 1m
        labels:
          severity: info
        annotations:
          summary: The protection of VM {{ $labels.vm }} is turned off
          description: A failure of its host would end the guest. To protect it, run "pcs resource update {{ $labels.vm }} protect=true".

      - alert: KemariNotArmed
        expr: max by (vm) (kemari_vm_witness_armed == bool 0 and on (instance, vm) kemari_vm_protected == 1) == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: VM {{ $labels.vm }} cannot use its witness
          description: After a node failure, clients would wait for the fencing. Run "kemari status {{ $labels.vm }}" on a cluster node for the reason.

      - alert: KemariFrozen
        expr: max by (vm) (kemari_vm_state{state="frozen"}) == 1
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: The output of VM {{ $labels.vm }} is suspended
          description: Clients get no replies. Run "kemari fence-peer {{ $labels.vm }} --dry-run" on the primary. Do not restart the resource before that.

      - alert: KemariGuestFailed
        expr: max by (vm) (kemari_vm_state{state=~"crashed|unhealthy|down"}) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: VM {{ $labels.vm }} has crashed, is unhealthy or does not run
          description: Run "kemari status {{ $labels.vm }}" on a cluster node for the reason and the next step.

      # These two events can heal between two scrapes, so each rule fires for 15 minutes after its event.
      - alert: KemariFailedOver
        expr: time() - max by (vm) (kemari_vm_last_failover_timestamp_seconds) < 900
        labels:
          severity: warning
        annotations:
          summary: VM {{ $labels.vm }} has failed over
          description: The guest has kept running. Run "kemari history {{ $labels.vm }}" on a cluster node for the cause and the gap.

      - alert: KemariColdBoot
        expr: time() - max by (vm) (kemari_vm_last_cold_boot_timestamp_seconds) < 900
        labels:
          severity: warning
        annotations:
          summary: VM {{ $labels.vm }} has had a cold boot
          description: The guest has lost its memory. Run "kemari history {{ $labels.vm }}" on a cluster node for the cause.

      # The limit suits a nightly job.
      - alert: KemariBackupOld
        expr: >-
          time() - max by (vm) (kemari_vm_last_backup_timestamp_seconds) > 30 * 3600
          unless on (vm) kemari_vm_state{state="stopped"} == 1
        labels:
          severity: warning
        annotations:
          summary: The last backup of VM {{ $labels.vm }} is {{ $value | humanizeDuration }} old
          description: Run the backup job by hand on the primary, and read its messages.

      # The supervisor reports only a delay that has lasted, so the rule needs no "for" clause.
      - alert: KemariRepliesDelayed
        expr: max by (vm, cause, node) (kemari_vm_reply_delay_seconds)
        labels:
          severity: warning
        annotations:
          summary: Replies of VM {{ $labels.vm }} are delayed by {{ $value | humanizeDuration }} ({{ $labels.cause }}, {{ $labels.node }})
          description: Run "kemari status {{ $labels.vm }}" on a cluster node for the cause and the next step.

      - alert: KemariHostHazard
        expr: max by (vm, cause, node) (kemari_vm_host_hazard{cause!~"ram-mismatch|peer-unreported"})
        labels:
          severity: critical
        annotations:
          summary: Node {{ $labels.node }} puts VM {{ $labels.vm }} at risk ({{ $labels.cause }})
          description: Run "kemari status {{ $labels.vm }}" on a cluster node for the reason and the next step. Do not restart the resource.

      # The delay covers the reboot of a spare node.
      - alert: KemariBootWouldWait
        expr: max by (vm, cause, node) (kemari_vm_host_hazard{cause="peer-unreported"})
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The next boot of VM {{ $labels.vm }} would wait for node {{ $labels.node }}
          description: Run "kemari status {{ $labels.vm }}" on a cluster node for the reason and the next step.

      - alert: KemariRamMismatch
        expr: max by (vm, cause, node) (kemari_vm_host_hazard{cause="ram-mismatch"})
        labels:
          severity: critical
        annotations:
          summary: The replica of VM {{ $labels.vm }} differed from the guest's RAM
          description: >-
            Kemari has repaired the pages that it found, but a host or its tracker is faulty. Before you move the guest, run
            "kemari verify {{ $labels.vm }} --memory" on its primary. On both nodes, check the kernel log for memory
            errors and run "kemari selftest". Then run "kemari verify {{ $labels.vm }} --clear" on {{ $labels.node }}.

      # The progress is no higher than it was before. This also covers a sync that restarts repeatedly.
      - alert: KemariResyncStuck
        expr: >-
          max by (vm) (max_over_time(kemari_sync_progress_ratio[5m]))
          <= max by (vm) (max_over_time(kemari_sync_progress_ratio[10m] offset 5m))
          and on (vm) max by (vm) (kemari_vm_protected) == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The initial sync of VM {{ $labels.vm }} makes no progress
          description: Check the sync link, the disks of the secondary and the parameter resync_rate.

      - alert: KemariHighOutputDelay
        expr: max by (vm) (rate(kemari_output_delay_seconds_total[5m]) / rate(kemari_output_releases_total[5m])) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Replies of VM {{ $labels.vm }} wait {{ $value | humanizeDuration }} for their checkpoints
          description: Run "kemari top" on the primary. Compare the dirty pages with the capacity of the sync link.
