# Alert rules for Ottla. Each alert has a section in docs/alerts.md. The rules expect that the nodes
# are scraped as the job "ottla", and that one Prometheus watches one cluster.
groups:
  - name: ottla
    rules:
      - alert: OttlaNodeDown
        expr: up{job="ottla"} == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          runbook: docs/alerts.md#ottlanodedown

      - alert: OttlaNoActiveController
        expr: sum(ottla_controller_active) != 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "The cluster has {{ $value }} active controllers instead of one"
          runbook: docs/alerts.md#ottlanoactivecontroller

      - alert: OttlaControllerSilent
        expr: max by (voter) (ottla_controller_voter_silence_seconds) > 60
        labels:
          severity: warning
        annotations:
          summary: "Controller {{ $labels.voter }} does not follow the active one"
          runbook: docs/alerts.md#ottlacontrollersilent

      - alert: OttlaOfflinePartitions
        expr: max(ottla_cluster_offline_partitions) > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions have no leader"
          runbook: docs/alerts.md#ottlaofflinepartitions

      - alert: OttlaWritesRefused
        expr: sum(ottla_under_min_isr_partitions) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions have too few in-sync replicas to accept writes"
          runbook: docs/alerts.md#ottlawritesrefused

      - alert: OttlaUnderReplicated
        expr: sum(ottla_under_replicated_partitions) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} partitions have replicas out of sync"
          runbook: docs/alerts.md#ottlaunderreplicated

      - alert: OttlaBrokerFenced
        expr: max(ottla_cluster_fenced_brokers) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} brokers are registered but do not serve"
          runbook: docs/alerts.md#ottlabrokerfenced

      - alert: OttlaUncleanElection
        expr: sum(increase(ottla_partition_leader_changes_total{cause="unclean_election"}[15m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "A replica that was not in sync became a leader; records may be lost"
          runbook: docs/alerts.md#ottlauncleanelection

      - alert: OttlaReplicaDamaged
        expr: time() - ottla_replica_damage_time_seconds < 3600
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} found corrupt data within the last hour"
          runbook: docs/alerts.md#ottlareplicadamaged

      - alert: OttlaLogDirOffline
        expr: ottla_log_dirs_offline > 0
        labels:
          severity: critical
        annotations:
          summary: "A log directory of {{ $labels.instance }} is offline"
          runbook: docs/alerts.md#ottlalogdiroffline

      - alert: OttlaDiskFull
        expr: ottla_disk_full == 1
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} is full; it refuses writes"
          runbook: docs/alerts.md#ottladiskfull

      - alert: OttlaDiskFillsUp
        expr: ottla_disk_free_bytes / ottla_disk_size_bytes < 0.15
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its disk left"
          runbook: docs/alerts.md#ottladiskfillsup

      - alert: OttlaDiskSlow
        expr: >-
          histogram_quantile(0.99, sum by (instance, le)
          (rate(ottla_journal_sync_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Writes to the journal of {{ $labels.instance }} take {{ $value | humanizeDuration }}"
          runbook: docs/alerts.md#ottladiskslow

      - alert: OttlaDiskHung
        expr: ottla_disk_wait_seconds > 10
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "A sync in {{ $labels.path }} of {{ $labels.instance }} has waited {{ $value | humanizeDuration }}"
          runbook: docs/alerts.md#ottladiskhung

      - alert: OttlaNodeDegraded
        expr: max by (node_id, reason) (ottla_node_degraded) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node_id }} has stepped aside because of its {{ $labels.reason }}"
          runbook: docs/alerts.md#ottlanodedegraded

      - alert: OttlaGroupBehind
        expr: max by (group, topic) (ottla_consumer_group_lag_seconds) > 300
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.group }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}"
          runbook: docs/alerts.md#ottlagroupbehind

      - alert: OttlaMirrorStopped
        expr: max by (mirror) (ottla_mirror_stopped_topics) > 0
        labels:
          severity: critical
        annotations:
          summary: "Mirror {{ $labels.mirror }} has stopped copying {{ $value }} topics"
          runbook: docs/alerts.md#ottlamirrorstopped

      - alert: OttlaMirrorBehind
        expr: max by (mirror) (ottla_mirror_lag_seconds) > 300
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Mirror {{ $labels.mirror }} is {{ $value | humanizeDuration }} behind its source"
          runbook: docs/alerts.md#ottlamirrorbehind

      - alert: OttlaDeadLettersBlocked
        expr: sum without (instance) (ottla_share_dead_letter_blocked_partitions) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The dead letters of share group {{ $labels.group }} cannot be written"
          runbook: docs/alerts.md#ottladeadlettersblocked

      - alert: OttlaTieredUploadsBehind
        expr: ottla_tiered_disk_left_seconds and (ottla_tiered_upload_lag_seconds) > 300
        labels:
          severity: critical
        annotations:
          summary: "Uploads of {{ $labels.instance }} are behind; its disk lasts {{ $value | humanizeDuration }}"
          runbook: docs/alerts.md#ottlatiereduploadsbehind

      - alert: OttlaRestorePointTooOld
        expr: max without (instance) (ottla_tiered_restore_point_age_seconds > ottla_tiered_restore_point_max_age_seconds)
        labels:
          severity: warning
        annotations:
          summary: "A restore would lose the last {{ $value | humanizeDuration }}"
          runbook: docs/alerts.md#ottlarestorepointtooold

      - alert: OttlaTieredRecordsLost
        expr: ottla_tiered_lost_objects > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} objects of {{ $labels.instance }} are lost, and the disks lack their records"
          runbook: docs/alerts.md#ottlatieredrecordslost

      - alert: OttlaTieredObjectsRepaired
        expr: increase(ottla_tiered_repaired_objects_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has replaced objects that the store had lost"
          runbook: docs/alerts.md#ottlatieredobjectsrepaired

      - alert: OttlaObjectStoreBlocked
        expr: ottla_tiered_writes_blocked > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} uploads nothing to the object store"
          runbook: docs/alerts.md#ottlaobjectstoreblocked

      - alert: OttlaTopicsNotBackedUp
        expr: max without (instance) (ottla_tiered_unprotected_topics) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "The backup lacks records of {{ $value }} topics"
          runbook: docs/alerts.md#ottlatopicsnotbackedup

      - alert: OttlaTieredObjectCorrupt
        expr: increase(ottla_tiered_corruptions_total[15m]) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has downloaded a corrupt object"
          runbook: docs/alerts.md#ottlatieredobjectcorrupt

      - alert: OttlaCertificateExpiresSoon
        expr: ottla_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.file }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          runbook: docs/alerts.md#ottlacertificateexpiressoon
