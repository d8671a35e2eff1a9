# Alerts for slotcask servers that Prometheus scrapes (docs/operating/OPERATIONS.md). Adjust thresholds to what you may lose.
groups:
  - name: slotcask
    rules:
      - alert: SlotcaskNotHealthy
        expr: slotcask_health > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is not healthy"
          description: slotcask health and the status page name each problem with its next step.

      - alert: SlotcaskDiskSpaceLow
        expr: slotcask_disk_free_bytes / slotcask_disk_size_bytes < 0.15
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanizePercentage }} of the disk is free"
          description: Merges need room to give space back. Enlarge the disk or delete rows before writes are refused.

      - alert: SlotcaskWritesRefused
        expr: >-
          sum by (instance) (increase(slotcask_server_refused_writes_total{reason!~"read_only|replicas"}[5m])) > 0
          or max by (instance) (slotcask_writes_refused) == 1
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} refuses writes"
          description: /readyz says why. Reads and deletes go on; after a full disk writes go on when there is room again.

      - alert: SlotcaskPoisoned
        expr: max by (instance) (slotcask_poisoned) == 1
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: a write or sync failed"
          description: Look at the disk and the kernel log, then start the server again. It refuses writes until then.

      - alert: SlotcaskDamagedRecords
        expr: sum by (instance) (slotcask_damaged_records_total) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: {{ $value }} stored records are damaged"
          description: The log names the files. Stop the server, list all damage with slotcask check, and restore a backup or promote a follower.

      - alert: SlotcaskTooFewReplicas
        expr: sum by (instance) (increase(slotcask_server_refused_writes_total{reason="replicas"}[5m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: followers do not confirm writes in time"
          description: Clients get UNKNOWN or NOREPLICAS. See which followers are connected with slotcask status.

      - alert: SlotcaskNoLeader
        expr: max by (job) (slotcask_replication_leading) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "no server of {{ $labels.job }} takes writes"
          description: Each job must have the servers of one store. /readyz and slotcask status say what each of them waits for.

      - alert: SlotcaskReplicationLagUnknown
        # Only NaN differs from itself.
        expr: slotcask_replication_lag_seconds != slotcask_replication_lag_seconds
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} does not know how far it is behind"
          description: It has not heard a leader since it was started. slotcask status says what it follows.

      - alert: SlotcaskReplicationLag
        expr: max by (instance) (slotcask_replication_lag_seconds) > 30
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is {{ $value | humanizeDuration }} behind its leader"
          description: A failover now loses these writes. slotcask status names the shard.

      - alert: SlotcaskLinkDown
        expr: min by (instance) (slotcask_replication_connected) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has lost its leader"
          description: The leader or the network is away. slotcask status has the last error.

      - alert: SlotcaskCopyFailed
        expr: slotcask_replication_failed == 1
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has stopped to follow"
          description: It is refused, or its disk has failed. slotcask status says what to do.

      - alert: SlotcaskCopyTakesLong
        expr: slotcask_replication_copying == 1
        for: 2h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} still copies the whole store"
          description: Until the copy is complete this follower cannot take over. slotcask status shows its progress.

      - alert: SlotcaskBackupFailed
        expr: slotcask_backup_failed == 1
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: the last backup failed"
          description: slotcask status has the error.

      - alert: SlotcaskBackupOld
        expr: time() - slotcask_backup_last_success_timestamp_seconds > 2 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has no backup of the last two days"
          description: Only servers with --backups are watched. Make one with slotcask backup.

      - alert: SlotcaskArchiveBehind
        expr: slotcask_archive_age_seconds > 300
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: the newest restorable time is {{ $value | humanizeDuration }} old"
          description: slotcask status has the error. Raise the threshold if --archive-interval exceeds a few minutes.

      - alert: SlotcaskArchiveHasNoWriter
        expr: max by (job) (slotcask_archive_leading) == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }}: no server writes the archive"
          description: There is no leader, or it lacks --archive. The rule needs one job for each cluster, or leader with its followers.

      - alert: SlotcaskArchiveFailing
        expr: slotcask_archive_failed == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: requests to the archive fail"
          description: slotcask status has the error. Without new bases, restores take longer and retention removes nothing.

      - alert: SlotcaskArchiveGap
        expr: increase(slotcask_archive_gaps_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: some times cannot be restored"
          description: The log was gone before its upload. slotcask archive list shows the gap. Raise --archive-backlog.

      - alert: SlotcaskCertificateExpires
        expr: slotcask_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: the TLS certificate ends in {{ $value | humanizeDuration }}"
          description: Clients refuse an expired certificate. Replace the files, which the server then reads again.

      - alert: SlotcaskWritesSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(slotcask_server_commit_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: 1 % of the writes wait over {{ $value | humanizeDuration }}"
          description: A write is answered when it is durable. The disk is slow or shared, or followers of --sync-replicas are.

      - alert: SlotcaskReadsSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(slotcask_server_command_seconds_bucket{class="read"}[5m]))) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: 1 % of the reads take over {{ $value | humanizeDuration }}"
          description: Values come from a slow disk. A larger --value-cache or more --threads help.

      - alert: SlotcaskClusterDown
        expr: count by (job) (slotcask_cluster_term offset 10m) unless count by (job) (slotcask_cluster_term)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }}: no member of the cluster answers"
          description: Start the members. The log of each has the reason for its end.

      - alert: SlotcaskClusterNoLeader
        expr: slotcask_cluster_has_leader == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: its cluster has no leader"
          description: Most members must run and reach each other. The log of each names those that it cannot reach.

      - alert: SlotcaskClusterElections
        expr: changes(slotcask_cluster_term[15m]) > 3
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: its cluster has elected {{ $value }} leaders in 15 minutes"
          description: Look for overloaded machines, slow disks and a network that loses packets.

      - alert: SlotcaskClusterSlowSyncs
        expr: rate(slotcask_cluster_sync_microseconds_total[5m]) / rate(slotcask_cluster_syncs_total[5m]) / 1e6 > 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: a sync of its Raft log takes {{ $value | humanizeDuration }} on average"
          description: Each write waits for the syncs of a majority. Give the member a faster disk, or one of its own.

      - alert: SlotcaskClusterMemberDown
        expr: slotcask_cluster_members_reachable < slotcask_cluster_members and slotcask_cluster_leads == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: only {{ $value }} members of its cluster answer"
          description: "`slotcask cluster status` names the others. Start them, or remove them."

      - alert: SlotcaskClusterClock
        expr: slotcask_cluster_clock_offset_seconds != 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: its clock differs from that of most members by {{ $value | humanizeDuration }}"
          description: The cluster uses the time of the others. Set the clock before a second one goes wrong.
