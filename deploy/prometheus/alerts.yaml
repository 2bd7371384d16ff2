# Alerting rules for multiraftd, for Prometheus 2.42 and later. The scrape job must be named
# multiraftd. docs/troubleshooting.md gives the cause and fix for each alert.
#
#   critical: client requests are blocked, or soon will be.
#   warning:  the cluster is available, but it is slow or may not survive one more failure.
groups:
  - name: multiraftd
    rules:
      - alert: MultiraftdNodeDown
        expr: up{job="multiraftd"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} is down or unreachable"
          description: "Prometheus cannot scrape the node. Partitions stay available while a majority of their replicas is up. Run mrctl cluster health for the node ID and a suggested fix."

      - alert: MultiraftdNodeNotReady
        expr: multiraft_node_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} is not ready"
          description: "The node is running, but it knows no metadata leader or has not started its replicas. The node's /readyz endpoint returns the reason."

      - alert: MultiraftdNodeNotScraped
        expr: max(multiraft_nodes) > count(up{job="multiraftd"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The cluster has {{ $value }} nodes, but Prometheus scrapes fewer"
          description: "Add the missing nodes to the scrape job. If a node is permanently lost, remove it from the cluster with mrctl node remove."

      - alert: MultiraftdNoLeader
        expr: sum(multiraft_replicas_without_leader) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} replicas have no leader"
          description: "A leader election normally takes a few seconds. A longer outage means that a majority of the replicas is down or unreachable, or that disks are too slow. Run mrctl cluster health to list the affected Raft groups."

      - alert: MultiraftdUnderReplicated
        expr: sum(multiraft_groups_under_replicated) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} Raft groups are under-replicated"
          description: "A replica is down or is missing committed entries. Appends succeed while a majority of the replicas is up, but one more failure may block them. Run mrctl cluster health to list the affected nodes and Raft groups."

      - alert: MultiraftdReplicaFailed
        expr: multiraft_replicas_failed > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} have failed"
          description: "The replicas stopped because an internal invariant was violated or the disk lost acknowledged writes. Run mrctl group describe for the cause, and keep the node's log and data directory for a bug report."

      - alert: MultiraftdLeadersUnbalanced
        # Few leaders are intended on a node that carries its share of the traffic.
        expr: max(multiraft_replicas_leading) - min(multiraft_replicas_leading) > clamp_min(0.5 * avg(multiraft_replicas_leading), 3) unless max(multiraft_topics_with_leader_preference) > 0 unless max(sum by (instance) (rate(multiraft_topic_produced_bytes_total[10m]) + rate(multiraft_topic_consumed_bytes_total[10m])) and on (instance) bottomk(1, multiraft_replicas_leading)) > clamp_min(0.8 * avg(sum by (instance) (rate(multiraft_topic_produced_bytes_total[10m]) + rate(multiraft_topic_consumed_bytes_total[10m]))), 65536)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "One node leads {{ $value }} more Raft groups than another node"
          description: "The controller normally balances leaders within minutes. It cannot move leadership to a node that is down, draining, low on disk space or lagging. Run mrctl cluster status and mrctl cluster health."

      - alert: MultiraftdManyElections
        expr: sum(increase(multiraft_replica_elections_total[1h])) / clamp_min(sum(multiraft_replicas_leading), 1) > 5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value | printf "%.1f" }} leader elections per Raft group in the last hour'
          description: "Each leader election briefly blocks appends to its partition. A restart causes one election per Raft group. Frequent elections point to process pauses (memory or CPU pressure), slow disks, or an --election-timeout that is too short for the network."

      - alert: MultiraftdCommitSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(multiraft_append_stage_duration_seconds_bucket{stage="commit"}[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'p99 commit latency on {{ $labels.instance }} is {{ $value | printf "%.2f" }} s'
          description: "Compare the fsync and replication latency of all nodes. With three replicas, commit latency depends on the second-fastest disk and the network path to it."

      - alert: MultiraftdFsyncSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(multiraft_store_fsync_duration_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'p99 fsync latency on {{ $labels.instance }} is {{ $value | printf "%.2f" }} s'
          description: "The disk is slow or is busy with other work. Check the disk with iostat -x. A stall that lasts for an election timeout causes leader elections."

      - alert: MultiraftdDiskStalled
        expr: increase(multiraft_replica_stall_handovers_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} has stalled"
          description: "A write waited longer than an election timeout for fsync, so the node transferred leadership to other nodes. Check the disk (iostat -x, dmesg). If the disk does not recover, stop the node."

      - alert: MultiraftdDiskFull
        expr: multiraft_disk_space_level > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full and the node rejects appends"
          description: "Free disk space, enlarge the disk, or store less data (mrctl topic alter --retention-bytes, mrctl topic delete). Appends resume automatically. Never delete files in the data directory."

      - alert: MultiraftdDiskFillsUp
        expr: multiraft_disk_free_bytes / multiraft_disk_bytes < 0.15 or (predict_linear(multiraft_disk_free_bytes[6h], 24 * 3600) < 0 and multiraft_disk_free_bytes / multiraft_disk_bytes < 0.5)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is filling up"
          description: "Less than 15% of the disk is free, or less than 50% is free and the disk will be full within 24 hours at the current rate. The node rejects appends when less than 512 MiB is free."

      - alert: MultiraftdErasureOverdue
        expr: multiraft_store_deleted_data_age_seconds > 7 * 24 * 3600
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} may still have data that was deleted over seven days ago"
          description: "The node cannot rewrite a file. Check its free disk space, and run mrctl cluster erase-deleted to see the file. Adjust this alert if you have changed --erase-deadline."

      - alert: MultiraftdCompactionBehind
        expr: multiraft_compaction_delay_seconds > 1800
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Log compaction on {{ $labels.instance }} is {{ $value | humanizeDuration }} behind"
          description: "A compaction pass has been waiting or running for more than 30 minutes, so compacted topics keep growing. If the node writes at its --compaction-rate, raise that limit. Otherwise give the node more CPU or memory, or spread the compacted partitions over more nodes."

      - alert: MultiraftdCompactionFailing
        expr: increase(multiraft_compaction_failures_total[10m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Log compaction on {{ $labels.instance }} keeps failing"
          description: "Compacted topics keep growing until a pass succeeds. The usual cause is a nearly full disk. Run mrctl cluster health, and search the node's log for the word compact."

      - alert: MultiraftdTransactionOpenTooLong
        expr: multiraft_transaction_oldest_open_seconds > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A transaction on {{ $labels.instance }} has been open for {{ $value | humanizeDuration }}"
          description: "read_committed consumers of its partitions cannot read past it. Run mrctl cluster health to see its transactional ID, and check that producer."

      - alert: MultiraftdAppendsRefused
        expr: sum by (instance, reason) (rate(multiraft_router_appends_failed_total{reason=~"overloaded|no_leader|outcome_unknown|replica_failed|corrupt_batch"}[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value | printf "%.0f" }} appends per second fail on {{ $labels.instance }} with reason {{ $labels.reason }}'
          description: "See docs/errors.md for the meaning of each error reason and whether clients retry."

      - alert: MultiraftdConsumersBehind
        expr: max by (consumer_group, topic) (multiraft_consumer_lag_with_open_transactions_seconds > 900 and deriv(multiraft_consumer_lag_with_open_transactions_seconds[10m]) > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Consumer group {{ $labels.consumer_group }} lags by {{ $value | humanizeDuration }} on topic {{ $labels.topic }}, and the lag is growing"
          description: "Run mrctl consumer describe {{ $labels.consumer_group }} for the likely cause, such as an open transaction, and a suggested fix. Batch consumers lag between runs, so exclude their consumer groups from this rule by name."

      - alert: MultiraftdLimitNearlyReached
        expr: max by (job, limit) (multiraft_limit_used / multiraft_limit_max) >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The limit {{ $labels.limit }} is {{ $value | humanizePercentage }} used"
          description: "Run mrctl cluster health, which names what fills the limit, what happens at the limit, and the remedy."

      - alert: MultiraftdConsumerLagMissing
        # A finished consumer group counts as running for 15 minutes, so one burst of them does not fire.
        expr: sum by (job) (multiraft_consumer_groups_without_lag) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} running consumer groups have no lag metrics"
          description: "MultiraftdConsumersBehind cannot fire for these consumer groups, because their coordinator has reached a limit of lag monitoring. Run mrctl consumer describe GROUP for the lag of one group. Delete unused committed offsets, or add nodes."

      - alert: MultiraftdMirrorFailing
        expr: max by (job) (multiraft_mirror_problems) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Mirroring from another cluster has {{ $value }} problems"
          description: "Run mrctl mirror status for the cause and the fix. The copier may have stopped, or the copy may differ from its source."

      - alert: MultiraftdMirrorBehind
        expr: max by (job, topic) (multiraft_mirror_lag_seconds) > 300
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Mirrored topic {{ $labels.topic }} lags its source by {{ $value | humanizeDuration }}"
          description: "A failover would lose the records that have not been copied. Run mrctl mirror status, and check the rate limit of the copier and its connection to the source. The first copy of a large topic also causes this alert."

      - alert: MultiraftdMirrorOffsetsStale
        expr: max by (job) (multiraft_mirror_offsets_age_seconds) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Mirrored committed offsets are {{ $value | humanizeDuration }} old"
          description: "After a failover, consumer groups would repeat records or have no offsets. Run mrctl mirror status for the partition that the offsets wait for."

      - alert: MultiraftdRemoteStorageFailing
        expr: max by (job) (multiraft_remote_storage_failing + multiraft_remote_failing_partitions) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Tiered storage cannot use its bucket"
          description: "Run mrctl cluster health for the cause. Records stay on the nodes meanwhile, so the disks fill up."

      - alert: MultiraftdRemoteUploadsLagging
        expr: sum by (job) (multiraft_remote_lagging_partitions) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Uploads to the bucket fall behind in {{ $value }} partitions"
          description: "Run mrctl cluster health for the backlog. Records stay on the nodes meanwhile, so the disks fill up."

      - alert: MultiraftdRemoteObjectLost
        expr: max by (job) (multiraft_remote_lost_objects) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} objects of tiered topics are missing or corrupt"
          description: "Run mrctl cluster health for the offsets. Consumers wait there until you restore the objects or delete their records."

      - alert: MultiraftdQueueLostRecords
        expr: sum by (job) (multiraft_queue_warnings{kind="records_lost"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Queues have lost unfinished or dead records in {{ $value }} partitions"
          description: "Run mrctl cluster health for the queues and the counts. Retention, compaction or a deletion removed the records."

      - alert: MultiraftdQueueNeedsAttention
        expr: sum by (job, kind) (multiraft_queue_warnings{kind!="records_lost"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} queue partitions have the warning {{ $labels.kind }}"
          description: "Run mrctl cluster health for the queues and the fix. Records are close to a retention or range limit, dead letters cannot be written, or a topic was created again."

      - alert: MultiraftdQueueBehind
        expr: max by (job, group, topic) (multiraft_queue_lag_seconds) > 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The oldest unfinished record of queue {{ $labels.group }} in topic {{ $labels.topic }} is {{ $value | humanizeDuration }} old"
          description: "Run mrctl queue describe. Start more workers if records are waiting, and read the logs of the workers if records are locked or delayed."

      - alert: MultiraftdCertificateExpires
        expr: multiraft_tls_certificate_expires_timestamp_seconds > 0 and multiraft_tls_certificate_expires_timestamp_seconds < time() + 14 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The TLS certificate of {{ $labels.instance }} for its {{ $labels.address }} address expires in {{ with printf `multiraft_tls_certificate_expires_timestamp_seconds{instance='%s',address='%s'} - time()` $labels.instance $labels.address | query }}{{ . | first | value | humanizeDuration }}{{ end }}"
          description: "Replace the certificate files; the node reloads them without a restart. New connections to the node fail once the certificate has expired. See docs/tls.md."
