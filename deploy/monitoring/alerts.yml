# Alerting rules for kvnode. The annotation `runbook` names the section of the manual that explains
# each alert. The rules expect one job per cluster, and KVNodeDown expects it to be named "kvnode".
groups:
  - name: kvnode
    rules:
      - alert: KVNodeDown
        expr: up{job="kvnode"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          runbook: docs/operating/monitoring.md#kvnodedown

      - alert: KVNodeRestarting
        expr: changes(kv_process_start_time_seconds[15m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} restarts repeatedly."
          runbook: docs/operating/monitoring.md#kvnoderestarting

      - alert: KVEventLoopBlocked
        expr: kv_event_loop_responsive == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The event loop of {{ $labels.instance }} does not respond."
          runbook: docs/operating/monitoring.md#kveventloopblocked

      - alert: KVEventLoopSaturated
        expr: avg_over_time(kv_event_loop_utilization_ratio[5m]) > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The event loop of {{ $labels.instance }} is saturated."
          runbook: docs/operating/monitoring.md#kveventloopsaturated

      - alert: KVPeerDisconnected
        expr: kv_peer_connected == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not connected to node {{ $labels.peer }}."
          runbook: docs/operating/monitoring.md#kvpeerdisconnected

      - alert: KVGroupsWithoutLeader
        expr: kv_raft_groups_without_leader > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} groups on {{ $labels.instance }} have no leader."
          runbook: docs/operating/monitoring.md#kvgroupswithoutleader

      - alert: KVFrequentLeaderChanges
        expr: increase(kv_raft_leader_changes_total[15m]) / (kv_raft_groups > 0) > 8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The leaders of the groups on {{ $labels.instance }} change often."
          runbook: docs/operating/monitoring.md#kvfrequentleaderchanges

      - alert: KVReplicationLag
        expr: |
          kv_raft_replication_lag_entries > 10000 and kv_peer_connected == 1
          and on (job, instance) kv_moves_in_progress == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.peer }} lags behind the leaders on {{ $labels.instance }}."
          runbook: docs/operating/monitoring.md#kvreplicationlag

      - alert: KVApplyLag
        expr: kv_raft_apply_lag_entries > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} applies entries too slowly."
          runbook: docs/operating/monitoring.md#kvapplylag

      - alert: KVHighErrorRate
        expr: |
          sum by (job, instance) (rate(kv_request_errors_total{code=~
          "unavailable|resource_exhausted|deadline_exceeded|internal|unknown|data_loss"}[5m]))
          / sum by (job, instance) (rate(kv_requests_total[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "More than 5 % of the requests to {{ $labels.instance }} fail."
          runbook: docs/operating/monitoring.md#kvhigherrorrate

      - alert: KVSlowRequests
        expr: |
          histogram_quantile(0.99, sum by (job, instance, operation, le)
          (rate(kv_request_duration_seconds_bucket{operation=~"get|put|delete"}[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Requests to {{ $labels.instance }} are slow."
          runbook: docs/operating/monitoring.md#kvslowrequests

      - alert: KVConnectionsNearLimit
        expr: kv_client_connections / kv_client_connections_limit > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is near its connection limit."
          runbook: docs/operating/monitoring.md#kvconnectionsnearlimit

      - alert: KVSlowFsync
        expr: histogram_quantile(0.99, rate(kv_log_fsync_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Syncs of the log on {{ $labels.instance }} are slow."
          runbook: docs/operating/monitoring.md#kvslowfsync

      - alert: KVDiskStalled
        expr: kv_disk_stalled == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Log writes on {{ $labels.instance }} do not complete."
          runbook: docs/operating/monitoring.md#kvdiskstalled

      - alert: KVDiskLow
        expr: kv_alarm{kind="disk_low"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is low on disk space."
          runbook: docs/operating/monitoring.md#kvdisklow

      - alert: KVCatchUp
        expr: kv_alarm{kind=~"replicas_behind|writes_slowed|snapshot_space"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has raised the alarm {{ $labels.kind }}."
          runbook: docs/operating/monitoring.md#kvcatchup

      - alert: KVSickNode
        expr: kv_alarm{kind=~"disk_slow|cpu_slow|network_slow|link_broken"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has raised the alarm {{ $labels.kind }}."
          runbook: docs/operating/monitoring.md#kvsicknode

      - alert: KVDiskFull
        expr: kv_alarm{kind="disk_full"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full."
          runbook: docs/operating/monitoring.md#kvdiskfull

      - alert: KVWriteStall
        expr: kv_state_backpressure == 1 or kv_rocksdb_write_stalled == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "RocksDB on {{ $labels.instance }} cannot keep up with the writes."
          runbook: docs/operating/monitoring.md#kvwritestall

      - alert: KVCompactionFailed
        expr: kv_alarm{kind="compaction_failed"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Compactions fail on {{ $labels.instance }}."
          runbook: docs/operating/monitoring.md#kvcompactionfailed

      - alert: KVUnknownPeers
        expr: kv_alarm{kind="unknown_peers"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The --peers of {{ $labels.instance }} names nodes that were never members."
          runbook: docs/operating/monitoring.md#kvunknownpeers

      - alert: KVZoneSpread
        expr: kv_alarm{kind="zone_spread"} == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Groups have more replicas in one zone than necessary."
          runbook: docs/operating/monitoring.md#kvzonespread

      - alert: KVZoneMismatch
        expr: kv_alarm{kind="zone_mismatch"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The zone of {{ $labels.instance }} differs from the cluster map."
          runbook: docs/operating/monitoring.md#kvzonemismatch

      - alert: KVReplicasDiverged
        expr: kv_alarm{kind="divergence"} == 1 or increase(kv_raft_quarantines_total[1d]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} found replicas that have diverged."
          runbook: docs/operating/monitoring.md#kvreplicasdiverged

      - alert: KVClockProblem
        expr: kv_alarm{kind=~"clock_skew|clock_step"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has raised the alarm {{ $labels.kind }}."
          runbook: docs/operating/monitoring.md#kvclockproblem

      - alert: KVClockOffset
        expr: abs(kv_peer_clock_offset_seconds) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of {{ $labels.instance }} and node {{ $labels.peer }} differ."
          runbook: docs/operating/monitoring.md#kvclockoffset

      - alert: KVHintsPending
        expr: kv_ap_hint_age_seconds > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has old hints for node {{ $labels.peer }}."
          runbook: docs/operating/monitoring.md#kvhintspending

      - alert: KVHeldWritesPending
        expr: kv_ap_held_age_seconds > 300
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has the only copy of old writes."
          runbook: docs/operating/monitoring.md#kvheldwritespending

      - alert: KVHeldWritesNearLimit
        expr: kv_ap_held_bytes > 0.8 * kv_ap_held_limit_bytes
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has little room for held writes."
          runbook: docs/operating/monitoring.md#kvheldwritesnearlimit

      - alert: KVHeldWritesLate
        expr: kv_alarm{kind="late_held_writes"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} holds writes that the replicas refuse."
          runbook: docs/operating/monitoring.md#kvheldwriteslate

      - alert: KVStableTimeLag
        expr: kv_ap_stable_time_lag_seconds > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Anti-entropy on {{ $labels.instance }} is behind."
          runbook: docs/operating/monitoring.md#kvstabletimelag

      - alert: KVAPReplicaAlarm
        expr: delta(kv_ap_alarms[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "An ap replica on {{ $labels.instance }} needs an operator."
          runbook: docs/operating/monitoring.md#kvapreplicaalarm

      - alert: KVTransactionBlocked
        expr: kv_transaction_age_seconds > 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A prepared transaction waits for partition {{ $labels.awaited_partition }}."
          runbook: docs/operating/monitoring.md#kvtransactionblocked

      - alert: KVSagasStuck
        expr: kv_sagas_stuck > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} sagas on {{ $labels.instance }} are stuck."
          runbook: docs/operating/monitoring.md#kvsagasstuck

      - alert: KVSagasResolved
        expr: increase(kv_sagas_ended_total{outcome="resolved"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Sagas on {{ $labels.instance }} have ended with effects that may remain."
          runbook: docs/operating/monitoring.md#kvsagasresolved

      - alert: KVTasksUnpolled
        expr: |
          min by (job, keyspace, name) (kv_tasks_unpolled_seconds) > 60
          and max by (job, keyspace, name) (kv_sagas_oldest_wait_seconds{kind="task"}) > 60
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "No worker polls the queue {{ $labels.name }} in {{ $labels.keyspace }}."
          runbook: docs/operating/monitoring.md#kvtasksunpolled

      - alert: KVMovesStalled
        expr: |
          max by (job) (kv_moves_in_progress) > 0
          and max by (job) (changes(kv_cluster_map_epoch[15m])) == 0
          and sum by (job) (rate(kv_replica_received_bytes_total[15m])) == 0
          unless max by (job) (kv_moves_paused) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Replica moves make no progress."
          runbook: docs/operating/monitoring.md#kvmovesstalled

      - alert: KVRestoreUnfinished
        expr: max by (job) (kv_restore_in_progress) == 1
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "An unfinished restore blocks data requests."
          runbook: docs/operating/monitoring.md#kvrestoreunfinished

      - alert: KVBackupOverdue
        expr: time() - (max by (job) (kv_last_backup_time_seconds) != 0) > 26 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The last backup is {{ $value | humanizeDuration }} old."
          runbook: docs/operating/monitoring.md#kvbackupoverdue

      - alert: KVBackupMissing
        expr: |
          max by (job) (kv_last_backup_time_seconds) == 0
          and time() - min by (job) (kv_process_start_time_seconds) > 26 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The cluster has never recorded a backup."
          runbook: docs/operating/monitoring.md#kvbackupmissing

      - alert: KVCertificateExpiring
        expr: kv_alarm{kind="certificate_expiry"} == 1
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires soon."
          runbook: docs/operating/monitoring.md#kvcertificateexpiring

      - alert: KVCertificateExpiryImminent
        expr: >-
          kv_tls_certificate_expiry_time_seconds - time() < 3 * 86400
          and on (instance) kv_alarm{kind="certificate_expiry"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within 3 days."
          runbook: docs/operating/monitoring.md#kvcertificateexpiryimminent

      - alert: KVCertificateUnusable
        expr: kv_alarm{kind="certificate_unusable"} == 1
        labels: {severity: critical}
        annotations:
          summary: "Peers reject the certificate of {{ $labels.instance }}."
          runbook: docs/operating/monitoring.md#kvcertificateunusable

      - alert: KVCertificateReloadFailed
        expr: increase(kv_tls_reload_failures_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} could not reload its certificates."
          runbook: docs/operating/monitoring.md#kvcertificatereloadfailed

      - alert: KVTLSHandshakeFailures
        expr: rate(kv_tls_handshake_failures_total[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "TLS handshakes of {{ $labels.instance }} fail."
          runbook: docs/operating/monitoring.md#kvtlshandshakefailures

      - alert: KVAccessDenials
        expr: rate(kv_access_denials_total[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} denies many requests."
          runbook: docs/operating/monitoring.md#kvaccessdenials

      - alert: KVAuditRecordsDropped
        expr: >-
          increase(kv_audit_records_dropped_total[1h]) > 0
          or ignoring (kind) kv_alarm{kind="audit_dropping"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lost audit records."
          runbook: docs/operating/monitoring.md#kvauditrecordsdropped
