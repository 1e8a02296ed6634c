# Input for `promtool test rules`. Each case lists all alerts that fire at the given time.
rule_files:
  - ../../../packaging/monitoring/alerts.yml
evaluation_interval: 15s
tests:
  - name: an unprotected VM alerts once for both nodes, and a disabled VM does not
    interval: 1m
    input_series:
      - { series: 'kemari_vm_protected{vm="a",instance="n1"}', values: '1 0+0x5' }
      - { series: 'kemari_vm_protected{vm="a",instance="n2"}', values: '1 0+0x5' }
      - { series: 'kemari_vm_state{vm="a",instance="n1",state="stopped"}', values: '0+0x6' }
      - { series: 'kemari_vm_protected{vm="off",instance="n1"}', values: '0+0x6' }
      - { series: 'kemari_vm_state{vm="off",instance="n1",state="stopped"}', values: '1+0x6' }
      - { series: 'kemari_vm_protected{vm="fine",instance="n1"}', values: '1+0x6' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 90s, exp_samples: [] }
      - expr: count by (alertname, vm) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples: [{ labels: '{alertname="KemariUnprotected",vm="a"}', value: 1 }]

  - name: protect=false has its own alert, even if a node of an earlier release reports only the missing protection
    interval: 1m
    input_series:
      - { series: 'kemari_vm_protected{vm="a",instance="n1"}', values: '0+0x5' }
      - { series: 'kemari_vm_protection_off{vm="a",instance="n1"}', values: '1+0x5' }
      - { series: 'kemari_vm_protected{vm="a",instance="n2"}', values: '0+0x5' }
      - { series: 'kemari_vm_protected{vm="b",instance="n1"}', values: '0+0x5' }
      - { series: 'kemari_vm_protection_off{vm="b",instance="n1"}', values: '0+0x5' }
    promql_expr_test:
      - expr: count by (alertname, vm) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="KemariProtectionOff",vm="a"}', value: 1 }
          - { labels: '{alertname="KemariUnprotected",vm="b"}', value: 1 }

  - name: an unarmed pair alerts, unless it arms soon or its VM is not protected
    interval: 1m
    input_series:
      - { series: 'kemari_vm_witness_armed{vm="a",instance="n1"}', values: '0+0x5' }
      - { series: 'kemari_vm_protected{vm="a",instance="n1"}', values: '1+0x5' }
      - { series: 'kemari_vm_witness_armed{vm="arming",instance="n1"}', values: '1 1 0 1 1 1' }
      - { series: 'kemari_vm_protected{vm="arming",instance="n1"}', values: '1+0x5' }
      - { series: 'kemari_vm_witness_armed{vm="solo",instance="n1"}', values: '0+0x5' }
      - { series: 'kemari_vm_protected{vm="solo",instance="n1"}', values: '0+0x5' }
      - { series: 'kemari_vm_protected{vm="plain",instance="n1"}', values: '1+0x5' }
    promql_expr_test:
      - expr: count by (alertname, vm) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - { labels: '{alertname="KemariNotArmed",vm="a"}', value: 1 }
          - { labels: '{alertname="KemariUnprotected",vm="solo"}', value: 1 }

  - name: frozen and crashed guests alert
    interval: 1m
    input_series:
      - { series: 'kemari_vm_state{vm="a",state="frozen"}', values: '1+0x5' }
      - { series: 'kemari_vm_state{vm="b",state="frozen"}', values: '0+0x5' }
      - { series: 'kemari_vm_state{vm="b",state="crashed"}', values: '1+0x5' }
    promql_expr_test:
      - expr: count by (alertname, vm) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="KemariFrozen",vm="a"}', value: 1 }
          - { labels: '{alertname="KemariGuestFailed",vm="b"}', value: 1 }

  - name: a stalled or restarting sync alerts, and a slow one does not
    interval: 1m
    input_series:
      - { series: 'kemari_sync_progress_ratio{vm="stalled"}', values: '0.4+0x20' }
      - {
          series: 'kemari_sync_progress_ratio{vm="restarting"}',
          values: '0+0.1x2 0+0.1x2 0+0.1x2 0+0.1x2 0+0.1x2 0+0.1x2 0+0.1x2',
        }
      - { series: 'kemari_sync_progress_ratio{vm="slow"}', values: '0+0.01x20' }
      - { series: 'kemari_vm_protected{vm="stalled"}', values: '0+0x20' }
      - { series: 'kemari_vm_protected{vm="restarting"}', values: '0+0x20' }
      - { series: 'kemari_vm_protected{vm="slow"}', values: '0+0x20' }
    promql_expr_test:
      - expr: count by (vm) (ALERTS{alertstate="firing",alertname="KemariResyncStuck"})
        eval_time: 20m
        exp_samples:
          - { labels: '{vm="stalled"}', value: 1 }
          - { labels: '{vm="restarting"}', value: 1 }

  - name: only a high mean output delay alerts
    interval: 1m
    input_series:
      - { series: 'kemari_output_delay_seconds_total{vm="slow"}', values: '0+20x20' }
      - { series: 'kemari_output_releases_total{vm="slow"}', values: '0+100x20' }
      - { series: 'kemari_output_delay_seconds_total{vm="fast"}', values: '0+20x20' }
      - { series: 'kemari_output_releases_total{vm="fast"}', values: '0+4000x20' }
      - { series: 'kemari_output_delay_seconds_total{vm="idle"}', values: '0+0x20' }
      - { series: 'kemari_output_releases_total{vm="idle"}', values: '0+0x20' }
    promql_expr_test:
      - expr: count by (alertname, vm) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{ labels: '{alertname="KemariHighOutputDelay",vm="slow"}', value: 1 }]

  - name: a reported delay and a host hazard alert at once
    interval: 15s
    input_series:
      - { series: 'kemari_vm_reply_delay_seconds{vm="a",cause="link-loss",node="n2"}', values: '0.2' }
      - { series: 'kemari_vm_host_hazard{vm="b",cause="image-lost",node="n1"}', values: '1' }
      - { series: 'kemari_vm_host_hazard{vm="b",cause="ram-mismatch",node="n1"}', values: '1' }
      - { series: 'kemari_vm_host_hazard{vm="c",cause="peer-unreported",node="n3"}', values: '1x64' }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing",vm="c"})
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="KemariBootWouldWait"}', value: 1 }
      - expr: count by (alertname, cause) (ALERTS{alertstate="firing"})
        eval_time: 0s
        exp_samples:
          - { labels: '{alertname="KemariRepliesDelayed",cause="link-loss"}', value: 1 }
          - { labels: '{alertname="KemariHostHazard",cause="image-lost"}', value: 1 }
          - { labels: '{alertname="KemariRamMismatch",cause="ram-mismatch"}', value: 1 }

  - name: a failover and a cold boot alert for 15 minutes, although no scrape saw the VM unprotected
    interval: 1m
    input_series:
      - { series: 'kemari_vm_protected{vm="a",instance="n1"}', values: '1+0x60' }
      - {
          series: 'kemari_vm_last_failover_timestamp_seconds{vm="a",instance="n1"}',
          values: '_x20 1190+0x40',
        }
      - {
          series: 'kemari_vm_last_failover_timestamp_seconds{vm="a",instance="n2"}',
          values: '_x20 1190+0x40',
        }
      - {
          series: 'kemari_vm_last_cold_boot_timestamp_seconds{vm="b",instance="n1"}',
          values: '0+0x19 1190+0x40',
        }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 19m, exp_samples: [] }
      - expr: count by (alertname, vm) (ALERTS{alertstate="firing"})
        eval_time: 21m
        exp_samples:
          - { labels: '{alertname="KemariFailedOver",vm="a"}', value: 1 }
          - { labels: '{alertname="KemariColdBoot",vm="b"}', value: 1 }
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 36m, exp_samples: [] }

  - name: a missed nightly backup alerts, unless the VM is disabled
    interval: 4m
    input_series:
      - { series: 'kemari_vm_last_backup_timestamp_seconds{vm="a",instance="n1"}', values: '0+0x470' }
      - {
          series: 'kemari_vm_last_backup_timestamp_seconds{vm="fine",instance="n1"}',
          values: '0+0x359 86400+0x110',
        }
      - { series: 'kemari_vm_last_backup_timestamp_seconds{vm="off",instance="n1"}', values: '0+0x470' }
      - { series: 'kemari_vm_state{vm="off",instance="n1",state="stopped"}', values: '1+0x470' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 29h, exp_samples: [] }
      - expr: count by (alertname, vm) (ALERTS{alertstate="firing"})
        eval_time: 31h
        exp_samples: [{ labels: '{alertname="KemariBackupOld",vm="a"}', value: 1 }]
