# Unit tests for alerts.yaml. Run them with: promtool test rules alerts_*test.yaml
# Each alert has one check in which it fires and one in which it must not fire.
rule_files: [alerts.yaml]
evaluation_interval: 15s
tests:
  - name: NodeDown ignores an outage shorter than a minute, fires for a longer one, and resolves when the node returns.
    interval: 15s
    input_series:
      - {series: 'up{job="multiraftd", instance="node1:7090"}', values: "1x80"}
      - {series: 'up{job="multiraftd", instance="node2:7090"}', values: "1x10 0 0 1x5 0x20 1x40"}
      - {series: 'up{job="another", instance="db:9100"}', values: "0x80"}
    alert_rule_test:
      - {eval_time: 3m15s, alertname: MultiraftdNodeDown, exp_alerts: []}
      - {eval_time: 5m, alertname: MultiraftdNodeDown, exp_alerts: []}
      - eval_time: 9m
        alertname: MultiraftdNodeDown
        exp_alerts:
          - exp_labels: {job: multiraftd, instance: "node2:7090", severity: warning}
            exp_annotations:
              summary: Node node2:7090 is down or unreachable
              description: "Prometheus cannot scrape the node. Partitions stay available while a majority of their replicas is up. Run mrctl cluster health for the node ID and a suggested fix."
      - {eval_time: 12m, alertname: MultiraftdNodeDown, exp_alerts: []}

  - name: NodeNotReady fires after five minutes without a metadata leader, but not during startup.
    interval: 15s
    input_series:
      - {series: 'multiraft_node_ready{job="multiraftd", instance="node1:7090"}', values: "0x4 1x60"}
      - {series: 'multiraft_node_ready{job="multiraftd", instance="node2:7090"}', values: "1x10 0x50"}
    alert_rule_test:
      - {eval_time: 7m, alertname: MultiraftdNodeNotReady, exp_alerts: []}
      - eval_time: 8m30s
        alertname: MultiraftdNodeNotReady
        exp_alerts:
          - exp_labels: {job: multiraftd, instance: "node2:7090", severity: warning}
            exp_annotations:
              summary: Node node2:7090 is not ready
              description: "The node is running, but it knows no metadata leader or has not started its replicas. The node's /readyz endpoint returns the reason."

  - name: NoLeader ignores a normal election and fires after a minute without a leader.
    interval: 15s
    input_series:
      - {series: 'multiraft_replicas_without_leader{job="multiraftd", instance="node1:7090"}', values: "0x4 7 7 0x10 2x10"}
      - {series: 'multiraft_replicas_without_leader{job="multiraftd", instance="node2:7090"}', values: "0x4 7 0x11 2x10"}
    alert_rule_test:
      - {eval_time: 2m, alertname: MultiraftdNoLeader, exp_alerts: []}
      - eval_time: 5m45s
        alertname: MultiraftdNoLeader
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: 4 replicas have no leader
              description: "A leader election normally takes a few seconds. A longer outage means that a majority of the replicas is down or unreachable, or that disks are too slow. Run mrctl cluster health to list the affected Raft groups."

  - name: UnderReplicated ignores a restart and fires for a lost node.
    interval: 15s
    input_series:
      - {series: 'multiraft_groups_under_replicated{job="multiraftd", instance="node1:7090"}', values: "0x4 16x8 0x10 16x60"}
      - {series: 'multiraft_groups_under_replicated{job="multiraftd", instance="node2:7090"}', values: "0x4 15x8 0x10 15x60"}
    alert_rule_test:
      - {eval_time: 5m, alertname: MultiraftdUnderReplicated, exp_alerts: []}
      - eval_time: 12m
        alertname: MultiraftdUnderReplicated
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: 31 Raft groups are under-replicated
              description: "A replica is down or is missing committed entries. Appends succeed while a majority of the replicas is up, but one more failure may block them. Run mrctl cluster health to list the affected nodes and Raft groups."

  - name: ReplicaFailed fires for a single failed replica.
    interval: 15s
    input_series:
      - {series: 'multiraft_replicas_failed{job="multiraftd", instance="node3:7090"}', values: "0x8 1x20"}
    alert_rule_test:
      - {eval_time: 2m, alertname: MultiraftdReplicaFailed, exp_alerts: []}
      - eval_time: 4m
        alertname: MultiraftdReplicaFailed
        exp_alerts:
          - exp_labels: {job: multiraftd, instance: "node3:7090", severity: critical}
            exp_annotations:
              summary: 1 replicas on node3:7090 have failed
              description: "The replicas stopped because an internal invariant was violated or the disk lost acknowledged writes. Run mrctl group describe for the cause, and keep the node's log and data directory for a bug report."

  - name: DiskStalled fires immediately and resolves after ten minutes.
    interval: 15s
    input_series:
      - {series: 'multiraft_replica_stall_handovers_total{job="multiraftd", instance="node2:7090"}', values: "0x20 4x100"}
    alert_rule_test:
      - {eval_time: 4m, alertname: MultiraftdDiskStalled, exp_alerts: []}
      - eval_time: 6m
        alertname: MultiraftdDiskStalled
        exp_alerts:
          - exp_labels: {job: multiraftd, instance: "node2:7090", severity: critical}
            exp_annotations:
              summary: The disk of node2:7090 has stalled
              description: "A write waited longer than an election timeout for fsync, so the node transferred leadership to other nodes. Check the disk (iostat -x, dmesg). If the disk does not recover, stop the node."
      - {eval_time: 20m, alertname: MultiraftdDiskStalled, exp_alerts: []}

  - name: DiskFull fires while the disk is low on space.
    interval: 15s
    input_series:
      - {series: 'multiraft_disk_space_level{job="multiraftd", instance="node1:7090"}', values: "0x20 1x10 2x10 0x20"}
    alert_rule_test:
      - {eval_time: 5m, alertname: MultiraftdDiskFull, exp_alerts: []}
      - eval_time: 9m
        alertname: MultiraftdDiskFull
        exp_alerts:
          - exp_labels: {job: multiraftd, instance: "node1:7090", severity: critical}
            exp_annotations:
              summary: "The disk of node1:7090 is nearly full and the node rejects appends"
              description: "Free disk space, enlarge the disk, or store less data (mrctl topic alter --retention-bytes, mrctl topic delete). Appends resume automatically. Never delete files in the data directory."
      - {eval_time: 12m, alertname: MultiraftdDiskFull, exp_alerts: []}

  - name: The queue alerts keep their timers when a partition's leader changes.
    interval: 1m
    input_series:
      - {series: 'multiraft_queue_warnings{job="multiraftd", instance="node1:7090", kind="records_lost"}', values: "0 3x12"}
      - {series: 'multiraft_queue_warnings{job="multiraftd", instance="node1:7090", kind="dead_limit"}', values: "2x3 0x10"}
      - {series: 'multiraft_queue_warnings{job="multiraftd", instance="node2:7090", kind="dead_limit"}', values: "0x3 2x10"}
      - {series: 'multiraft_queue_lag_seconds{job="multiraftd", instance="node1:7090", group="mailer", topic="emails"}', values: "7200x3 stale"}
      - {series: 'multiraft_queue_lag_seconds{job="multiraftd", instance="node2:7090", group="mailer", topic="emails"}', values: "_x4 7200x10"}
      - {series: 'multiraft_queue_lag_seconds{job="multiraftd", instance="node2:7090", group="fast", topic="emails"}', values: "3000x14"}
    alert_rule_test:
      - {eval_time: 1m, alertname: MultiraftdQueueLostRecords, exp_alerts: []}
      - eval_time: 3m
        alertname: MultiraftdQueueLostRecords
        exp_alerts:
          - exp_labels: {job: multiraftd, severity: warning}
            exp_annotations:
              summary: Queues have lost unfinished or dead records in 3 partitions
              description: "Run mrctl cluster health for the queues and the counts. Retention, compaction or a deletion removed the records."
      - {eval_time: 4m, alertname: MultiraftdQueueNeedsAttention, exp_alerts: []}
      - eval_time: 7m
        alertname: MultiraftdQueueNeedsAttention
        exp_alerts:
          - exp_labels: {job: multiraftd, severity: warning, kind: dead_limit}
            exp_annotations:
              summary: 2 queue partitions have the warning dead_limit
              description: "Run mrctl cluster health for the queues and the fix. Records are close to a retention or range limit, dead letters cannot be written, or a topic was created again."
      - {eval_time: 9m, alertname: MultiraftdQueueBehind, exp_alerts: []}
      - eval_time: 11m
        alertname: MultiraftdQueueBehind
        exp_alerts:
          - exp_labels: {job: multiraftd, severity: warning, group: mailer, topic: emails}
            exp_annotations:
              summary: The oldest unfinished record of queue mailer in topic emails is 2h 0m 0s old
              description: "Run mrctl queue describe. Start more workers if records are waiting, and read the logs of the workers if records are locked or delayed."

  - name: The mirror alerts keep their timers when the metadata leader changes.
    interval: 1m
    input_series:
      - {series: 'multiraft_mirror_problems{job="multiraftd", instance="node1:7090"}', values: "2x3 0x10"}
      - {series: 'multiraft_mirror_problems{job="multiraftd", instance="node2:7090"}', values: "0x3 2x10"}
      - {series: 'multiraft_mirror_lag_seconds{job="multiraftd", instance="node1:7090", topic="orders"}', values: "600x3 stale"}
      - {series: 'multiraft_mirror_lag_seconds{job="multiraftd", instance="node2:7090", topic="orders"}', values: "_x4 600x10"}
      - {series: 'multiraft_mirror_offsets_age_seconds{job="multiraftd", instance="node1:7090"}', values: "600x3 0x10"}
      - {series: 'multiraft_mirror_offsets_age_seconds{job="multiraftd", instance="node2:7090"}', values: "0x3 600x10"}
    alert_rule_test:
      - {eval_time: 4m, alertname: MultiraftdMirrorOffsetsStale, exp_alerts: []}
      - eval_time: 6m
        alertname: MultiraftdMirrorOffsetsStale
        exp_alerts:
          - exp_labels: {job: multiraftd, severity: warning}
            exp_annotations:
              summary: Mirrored committed offsets are 10m 0s old
              description: "After a failover, consumer groups would repeat records or have no offsets. Run mrctl mirror status for the partition that the offsets wait for."
      - {eval_time: 4m, alertname: MultiraftdMirrorFailing, exp_alerts: []}
      - eval_time: 6m
        alertname: MultiraftdMirrorFailing
        exp_alerts:
          - exp_labels: {job: multiraftd, severity: warning}
            exp_annotations:
              summary: Mirroring from another cluster has 2 problems
              description: "Run mrctl mirror status for the cause and the fix. The copier may have stopped, or the copy may differ from its source."
      - {eval_time: 9m, alertname: MultiraftdMirrorBehind, exp_alerts: []}
      - eval_time: 11m
        alertname: MultiraftdMirrorBehind
        exp_alerts:
          - exp_labels: {job: multiraftd, topic: orders, severity: warning}
            exp_annotations:
              summary: Mirrored topic orders lags its source by 10m 0s
              description: "A failover would lose the records that have not been copied. Run mrctl mirror status, and check the rate limit of the copier and its connection to the source. The first copy of a large topic also causes this alert."

  - name: tiered storage
    interval: 1m
    input_series:
      - {series: 'multiraft_remote_storage_failing{job="multiraftd", instance="node1:7090"}', values: "1x5 0x15"}
      - {series: 'multiraft_remote_failing_partitions{job="multiraftd", instance="node1:7090"}', values: "0x5 3x15"}
      - {series: 'multiraft_remote_lagging_partitions{job="multiraftd", instance="node1:7090"}', values: "4x20"}
      - {series: 'multiraft_remote_lost_objects{job="multiraftd", instance="node1:7090"}', values: "0x5 2x15"}
    alert_rule_test:
      - {eval_time: 14m, alertname: MultiraftdRemoteStorageFailing, exp_alerts: []}
      - eval_time: 16m
        alertname: MultiraftdRemoteStorageFailing
        exp_alerts:
          - exp_labels: {job: multiraftd, severity: warning}
            exp_annotations:
              summary: Tiered storage cannot use its bucket
              description: "Run mrctl cluster health for the cause. Records stay on the nodes meanwhile, so the disks fill up."
      - {eval_time: 14m, alertname: MultiraftdRemoteUploadsLagging, exp_alerts: []}
      - eval_time: 16m
        alertname: MultiraftdRemoteUploadsLagging
        exp_alerts:
          - exp_labels: {job: multiraftd, severity: warning}
            exp_annotations:
              summary: Uploads to the bucket fall behind in 4 partitions
              description: "Run mrctl cluster health for the backlog. Records stay on the nodes meanwhile, so the disks fill up."
      - {eval_time: 5m, alertname: MultiraftdRemoteObjectLost, exp_alerts: []}
      - eval_time: 8m
        alertname: MultiraftdRemoteObjectLost
        exp_alerts:
          - exp_labels: {job: multiraftd, severity: critical}
            exp_annotations:
              summary: 2 objects of tiered topics are missing or corrupt
              description: "Run mrctl cluster health for the offsets. Consumers wait there until you restore the objects or delete their records."
