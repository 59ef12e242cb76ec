# Run with `promtool test rules alerts-test.yml`. In each test, the series are healthy for ten
# minutes and then show the problem. No alert may be active before. The rule must fire once after.
rule_files:
  - alerts.yml
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: 'up{job="kvnode",instance="n1"}'
        values: 1x9 0x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVNodeDown",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_process_start_time_seconds'
        values: 1x4 2x4 3+1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVNodeRestarting",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_event_loop_responsive'
        values: 1x9 0x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVEventLoopBlocked",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_event_loop_utilization_ratio'
        values: 0.85x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVEventLoopSaturated",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_peer_connected{peer="2"}'
        values: 1x9 0x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVPeerDisconnected",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_raft_groups_without_leader'
        values: 0x9 3x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVGroupsWithoutLeader",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_raft_leader_changes_total'
        values: 0+10x9 130+40x100
      - series: 'kv_raft_groups'
        values: 33x110
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVFrequentLeaderChanges",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_raft_replication_lag_entries{peer="2"}'
        values: 500x9 20000x100
      - series: 'kv_peer_connected{peer="2"}'
        values: 1x110
      - series: 'kv_raft_replication_lag_entries{peer="3"}'
        values: 0x9 20000x100
      - series: 'kv_peer_connected{peer="3"}'
        values: 1x9 0x100
      - series: 'kv_moves_in_progress'
        values: 0x110
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVReplicationLag",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_raft_apply_lag_entries'
        values: 500x9 20000x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVApplyLag",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_requests_total{operation="put",level="linearizable"}'
        values: 0+600x9 6000+600x100
      - series: 'kv_request_errors_total{code="unavailable"}'
        values: 0+6x9 114+60x100
      - series: 'kv_request_errors_total{code="invalid_argument"}'
        values: 0+300x9 3000+300x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVHighErrorRate",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_request_duration_seconds_bucket{operation="put",le="0.004"}'
        values: 0+600x9 5400+0x100
      - series: 'kv_request_duration_seconds_bucket{operation="put",le="1.024"}'
        values: 0+600x9 6000+600x100
      - series: 'kv_request_duration_seconds_bucket{operation="put",le="+Inf"}'
        values: 0+600x9 6000+600x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVSlowRequests",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_client_connections'
        values: 80x9 95x100
      - series: 'kv_client_connections_limit'
        values: 100x110
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVConnectionsNearLimit",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_log_fsync_duration_seconds_bucket{le="0.004"}'
        values: 0+600x9 5400+0x100
      - series: 'kv_log_fsync_duration_seconds_bucket{le="0.512"}'
        values: 0+600x9 6000+600x100
      - series: 'kv_log_fsync_duration_seconds_bucket{le="+Inf"}'
        values: 0+600x9 6000+600x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVSlowFsync",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_disk_stalled'
        values: 0x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVDiskStalled",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_alarm{kind="disk_low"}'
        values: 0x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVDiskLow",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_alarm{kind="disk_full"}'
        values: 0x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVDiskFull",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_state_backpressure'
        values: 0x9 1x100
      - series: 'kv_rocksdb_write_stalled'
        values: 0x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVWriteStall",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_alarm{kind="compaction_failed"}'
        values: 0x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVCompactionFailed",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_alarm{kind="unknown_peers"}'
        values: 0x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVUnknownPeers",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_alarm{kind="zone_spread"}'
        values: 0x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVZoneSpread",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_alarm{kind="zone_mismatch"}'
        values: 0x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVZoneMismatch",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_alarm{kind="divergence"}'
        values: 0x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVReplicasDiverged",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  # The rebuild ends between two scrapes, so the alarm is never seen.
  - interval: 1m
    input_series:
      - series: kv_raft_quarantines_total
        values: 0x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVReplicasDiverged",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_alarm{kind="clock_skew"}'
        values: 0x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVClockProblem",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_peer_clock_offset_seconds{peer="2"}'
        values: 0.05x9 -0.2x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVClockOffset",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_ap_hint_age_seconds{peer="2"}'
        values: 600x9 1000x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVHintsPending",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_ap_held_age_seconds'
        values: 200x9 400x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVHeldWritesPending",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_ap_held_bytes'
        values: 70x9 90x100
      - series: 'kv_ap_held_limit_bytes'
        values: 100x110
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVHeldWritesNearLimit",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_alarm{kind="writes_slowed"}'
        values: 0x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVCatchUp",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_alarm{kind="disk_slow"}'
        values: 0x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVSickNode",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_alarm{kind="late_held_writes"}'
        values: 0x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVHeldWritesLate",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_ap_stable_time_lag_seconds'
        values: 600x9 1000x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVStableTimeLag",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_ap_alarms'
        values: 0x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVAPReplicaAlarm",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_transaction_age_seconds{awaited_partition="3"}'
        values: 2x9 60+60x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVTransactionBlocked",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_sagas_stuck'
        values: 0x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVSagasStuck",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_sagas_ended_total{outcome="compensated"}'
        values: 0+5x110
      - series: 'kv_sagas_ended_total{outcome="resolved"}'
        values: 0x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVSagasResolved",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]
      - {expr: ALERTS, eval_time: 75m, exp_samples: []}

  # The workers of `charges` stop for an hour. Another node sees those of `mails`, and `refunds` has
  # no available task.
  - interval: 1m
    input_series:
      - series: 'kv_tasks_unpolled_seconds{instance="a",kind="task",name="charges"}'
        values: 0x9 60+60x59 0x40
      - series: 'kv_sagas_oldest_wait_seconds{instance="a",kind="task",name="charges"}'
        values: 0+60x110
      - series: 'kv_tasks_unpolled_seconds{instance="a",kind="task",name="mails"}'
        values: 0+60x110
      - series: 'kv_tasks_unpolled_seconds{instance="b",kind="task",name="mails"}'
        values: 0x110
      - series: 'kv_sagas_oldest_wait_seconds{instance="a",kind="task",name="mails"}'
        values: 0+60x110
      - series: 'kv_tasks_unpolled_seconds{instance="a",kind="task",name="refunds"}'
        values: 0+60x110
      - series: 'kv_sagas_oldest_wait_seconds{instance="a",kind="task",name="refunds"}'
        values: 0x110
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count by (name) (ALERTS{alertname="KVTasksUnpolled",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: '{name="charges"}', value: 1}]
      - {expr: ALERTS, eval_time: 75m, exp_samples: []}

  - interval: 1m
    input_series:
      - series: 'kv_moves_in_progress'
        values: 1x110
      - series: 'kv_cluster_map_epoch'
        values: 7x110
      - series: 'kv_replica_received_bytes_total'
        values: 0+1000x9 9000+0x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVMovesStalled",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_restore_in_progress'
        values: 0x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVRestoreUnfinished",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  # The tests start at time 0, so an earlier backup has a negative time. Node n2 has missed it.
  - interval: 1m
    input_series:
      - {series: 'kv_last_backup_time_seconds{instance="n1"}', values: -93000x30}
      - {series: 'kv_last_backup_time_seconds{instance="n2"}', values: -180000x30}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVBackupOverdue",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - {series: 'kv_last_backup_time_seconds{job="new"}', values: 0x30}
      - {series: 'kv_process_start_time_seconds{job="new"}', values: -93000x30}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVBackupMissing",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_alarm{kind="certificate_expiry"}'
        values: 0x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVCertificateExpiring",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_tls_certificate_expiry_time_seconds'
        values: 260100x110
      # A short-lived certificate has no alarm until the last quarter of its lifetime.
      - series: 'kv_alarm{kind="certificate_expiry"}'
        values: 0x29 1x80
    promql_expr_test:
      - {expr: ALERTS, eval_time: 25m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVCertificateExpiryImminent",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_alarm{kind="certificate_unusable"}'
        values: 0x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVCertificateUnusable",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_alarm{kind="audit_dropping"}'
        values: 0x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVAuditRecordsDropped",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_tls_reload_failures_total'
        values: 0x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVCertificateReloadFailed",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_tls_handshake_failures_total{direction="inbound"}'
        values: 0+1x9 70+60x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVTLSHandshakeFailures",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_access_denials_total{outcome="denied"}'
        values: 0+1x9 70+60x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVAccessDenials",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]

  - interval: 1m
    input_series:
      - series: 'kv_audit_records_dropped_total'
        values: 0x9 1x100
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count(ALERTS{alertname="KVAuditRecordsDropped",alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: "{}", value: 1}]
