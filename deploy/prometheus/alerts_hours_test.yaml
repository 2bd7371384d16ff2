# Unit tests for the alerts that need hours of input. A test file has a single evaluation_interval,
# and these tests would be slow with the short interval of alerts_test.yaml.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: NodeNotScraped fires when a fourth node joins and is not scraped.
    interval: 1m
    input_series:
      - {series: 'up{job="multiraftd", instance="node1:7090"}', values: "1x60"}
      - {series: 'up{job="multiraftd", instance="node2:7090"}', values: "0x60"}
      - {series: 'up{job="multiraftd", instance="node3:7090"}', values: "1x60"}
      - {series: 'multiraft_nodes{job="multiraftd", instance="node1:7090"}', values: "3x20 4x40"}
      - {series: 'multiraft_nodes{job="multiraftd", instance="node3:7090"}', values: "3x20 4x40"}
    alert_rule_test:
      - {eval_time: 20m, alertname: MultiraftdNodeNotScraped, exp_alerts: []}
      - eval_time: 40m
        alertname: MultiraftdNodeNotScraped
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: The cluster has 4 nodes, but Prometheus scrapes fewer
              description: "Add the missing nodes to the scrape job. If a node is permanently lost, remove it from the cluster with mrctl node remove."

  - name: LeadersUnbalanced tolerates a difference of three leaders, or half the average per node.
    interval: 1m
    input_series:
      - {series: 'multiraft_replicas_leading{job="multiraftd", instance="node1:7090"}', values: "2x50 48x50"}
      - {series: 'multiraft_replicas_leading{job="multiraftd", instance="node2:7090"}', values: "0x50 48x50"}
      - {series: 'multiraft_replicas_leading{job="multiraftd", instance="node3:7090"}', values: "3x50 0x50"}
    alert_rule_test:
      - {eval_time: 45m, alertname: MultiraftdLeadersUnbalanced, exp_alerts: []}
      - eval_time: 90m
        alertname: MultiraftdLeadersUnbalanced
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: One node leads 48 more Raft groups than another node
              description: "The controller normally balances leaders within minutes. It cannot move leadership to a node that is down, draining, low on disk space or lagging. Run mrctl cluster status and mrctl cluster health."

  - name: LeadersUnbalanced stays silent while leaders prefer a rack.
    interval: 1m
    input_series:
      - {series: 'multiraft_replicas_leading{job="multiraftd", instance="node1:7090"}', values: "48x50"}
      - {series: 'multiraft_replicas_leading{job="multiraftd", instance="node2:7090"}', values: "0x50"}
      - {series: 'multiraft_topics_with_leader_preference{job="multiraftd", instance="node1:7090"}', values: "1x50"}
    alert_rule_test:
      - {eval_time: 45m, alertname: MultiraftdLeadersUnbalanced, exp_alerts: []}

  - name: LeadersUnbalanced stays silent only while the node with few leaders carries its share of the traffic.
    interval: 1m
    input_series:
      - {series: 'multiraft_replicas_leading{job="multiraftd", instance="node1:7090"}', values: "48x120"}
      - {series: 'multiraft_replicas_leading{job="multiraftd", instance="node2:7090"}', values: "8x120"}
      - {series: 'multiraft_topic_produced_bytes_total{job="multiraftd", instance="node1:7090", topic="a"}', values: "0+60000000x120"}
      - {series: 'multiraft_topic_consumed_bytes_total{job="multiraftd", instance="node1:7090", topic="a"}', values: "0x120"}
      - {series: 'multiraft_topic_produced_bytes_total{job="multiraftd", instance="node2:7090", topic="b"}', values: "0x120"}
      - {series: 'multiraft_topic_consumed_bytes_total{job="multiraftd", instance="node2:7090", topic="b"}', values: "0+60000000x60 3600000000x59"}
    alert_rule_test:
      - {eval_time: 60m, alertname: MultiraftdLeadersUnbalanced, exp_alerts: []}
      - eval_time: 110m
        alertname: MultiraftdLeadersUnbalanced
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: One node leads 40 more Raft groups than another node
              description: "The controller normally balances leaders within minutes. It cannot move leadership to a node that is down, draining, low on disk space or lagging. Run mrctl cluster status and mrctl cluster health."

  - name: ManyElections ignores a restart of all nodes and fires for flapping leaders.
    interval: 1m
    input_series:
      - {series: 'multiraft_replicas_leading{job="multiraftd", instance="node1:7090"}', values: "10x200"}
      - {series: 'multiraft_replica_elections_total{job="multiraftd", instance="node1:7090"}', values: "0x20 30x80 30+2x100"}
    alert_rule_test:
      - {eval_time: 60m, alertname: MultiraftdManyElections, exp_alerts: []}
      - eval_time: 180m
        alertname: MultiraftdManyElections
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: 12.0 leader elections per Raft group in the last hour
              description: "Each leader election briefly blocks appends to its partition. A restart causes one election per Raft group. Frequent elections point to process pauses (memory or CPU pressure), slow disks, or an --election-timeout that is too short for the network."

  - name: CommitSlow fires only for the node whose p99 commit latency is high.
    interval: 1m
    input_series:
      - {series: 'multiraft_append_stage_duration_seconds_bucket{job="multiraftd", instance="node1:7090", stage="commit", le="0.1"}', values: "0+100x60"}
      - {series: 'multiraft_append_stage_duration_seconds_bucket{job="multiraftd", instance="node1:7090", stage="commit", le="1"}', values: "0+100x60"}
      - {series: 'multiraft_append_stage_duration_seconds_bucket{job="multiraftd", instance="node1:7090", stage="commit", le="+Inf"}', values: "0+100x60"}
      - {series: 'multiraft_append_stage_duration_seconds_bucket{job="multiraftd", instance="node2:7090", stage="commit", le="0.1"}', values: "0+100x20 2000+98x40"}
      - {series: 'multiraft_append_stage_duration_seconds_bucket{job="multiraftd", instance="node2:7090", stage="commit", le="1"}', values: "0+100x60"}
      - {series: 'multiraft_append_stage_duration_seconds_bucket{job="multiraftd", instance="node2:7090", stage="commit", le="+Inf"}', values: "0+100x60"}
      - {series: 'multiraft_append_stage_duration_seconds_bucket{job="multiraftd", instance="node1:7090", stage="queue", le="0.1"}', values: "0x60"}
      - {series: 'multiraft_append_stage_duration_seconds_bucket{job="multiraftd", instance="node1:7090", stage="queue", le="+Inf"}', values: "0+100x60"}
    alert_rule_test:
      - {eval_time: 20m, alertname: MultiraftdCommitSlow, exp_alerts: []}
      - eval_time: 45m
        alertname: MultiraftdCommitSlow
        exp_alerts:
          - exp_labels: {instance: "node2:7090", severity: warning}
            exp_annotations:
              summary: p99 commit latency on node2:7090 is 0.55 s
              description: "Compare the fsync and replication latency of all nodes. With three replicas, commit latency depends on the second-fastest disk and the network path to it."

  - name: FsyncSlow ignores one slow fsync and fires when every tenth fsync is slow.
    interval: 1m
    input_series:
      - {series: 'multiraft_store_fsync_duration_seconds_bucket{job="multiraftd", instance="node1:7090", le="0.01"}', values: "0+1000x20 20000+900x40"}
      - {series: 'multiraft_store_fsync_duration_seconds_bucket{job="multiraftd", instance="node1:7090", le="0.3"}', values: "0+1000x60"}
      - {series: 'multiraft_store_fsync_duration_seconds_bucket{job="multiraftd", instance="node1:7090", le="+Inf"}', values: "0+1000x10 10001+1000x49"}
    alert_rule_test:
      - {eval_time: 20m, alertname: MultiraftdFsyncSlow, exp_alerts: []}
      - eval_time: 40m
        alertname: MultiraftdFsyncSlow
        exp_alerts:
          - exp_labels: {instance: "node1:7090", severity: warning}
            exp_annotations:
              summary: p99 fsync latency on node1:7090 is 0.27 s
              description: "The disk is slow or is busy with other work. Check the disk with iostat -x. A stall that lasts for an election timeout causes leader elections."

  - name: DiskFillsUp ignores slow growth and fires for a disk that is below 15% or will be full within a day.
    interval: 1m
    input_series:
      - {series: 'multiraft_disk_bytes{job="multiraftd", instance="node1:7090"}', values: "1000x600"}
      - {series: 'multiraft_disk_free_bytes{job="multiraftd", instance="node1:7090"}', values: "900-0.1x600"}
      - {series: 'multiraft_disk_bytes{job="multiraftd", instance="node2:7090"}', values: "1000x600"}
      - {series: 'multiraft_disk_free_bytes{job="multiraftd", instance="node2:7090"}', values: "550-0.5x600"}
      - {series: 'multiraft_disk_bytes{job="multiraftd", instance="node3:7090"}', values: "1000x600"}
      - {series: 'multiraft_disk_free_bytes{job="multiraftd", instance="node3:7090"}', values: "400x300 100x300"}
    alert_rule_test:
      - {eval_time: 1h, alertname: MultiraftdDiskFillsUp, exp_alerts: []}
      - eval_time: 7h
        alertname: MultiraftdDiskFillsUp
        exp_alerts:
          - exp_labels: {job: multiraftd, instance: "node2:7090", severity: warning}
            exp_annotations:
              summary: The disk of node2:7090 is filling up
              description: "Less than 15% of the disk is free, or less than 50% is free and the disk will be full within 24 hours at the current rate. The node rejects appends when less than 512 MiB is free."
          - exp_labels: {job: multiraftd, instance: "node3:7090", severity: warning}
            exp_annotations:
              summary: The disk of node3:7090 is filling up
              description: "Less than 15% of the disk is free, or less than 50% is free and the disk will be full within 24 hours at the current rate. The node rejects appends when less than 512 MiB is free."

  - name: AppendsRefused fires for overload and ignores errors caused by clients.
    interval: 1m
    input_series:
      - {series: 'multiraft_router_appends_failed_total{job="multiraftd", instance="node1:7090", reason="overloaded"}', values: "0x20 0+600x40"}
      - {series: 'multiraft_router_appends_failed_total{job="multiraftd", instance="node1:7090", reason="unknown_topic"}', values: "0+600x60"}
    alert_rule_test:
      - {eval_time: 20m, alertname: MultiraftdAppendsRefused, exp_alerts: []}
      - eval_time: 45m
        alertname: MultiraftdAppendsRefused
        exp_alerts:
          - exp_labels: {instance: "node1:7090", reason: overloaded, severity: warning}
            exp_annotations:
              summary: 10 appends per second fail on node1:7090 with reason overloaded
              description: "See docs/errors.md for the meaning of each error reason and whether clients retry."

  - name: ConsumersBehind fires for a stopped consumer group, but not for shrinking or small lag.
    interval: 1m
    input_series:
      - {series: 'multiraft_consumer_lag_with_open_transactions_seconds{job="multiraftd", instance="node1:7090", consumer_group="billing", topic="orders"}', values: "0x10 0+60x60"}
      - {series: 'multiraft_consumer_lag_with_open_transactions_seconds{job="multiraftd", instance="node2:7090", consumer_group="catches-up", topic="orders"}', values: "7200-60x70"}
      - {series: 'multiraft_consumer_lag_with_open_transactions_seconds{job="multiraftd", instance="node2:7090", consumer_group="well", topic="orders"}', values: "0+1x70"}
    alert_rule_test:
      - {eval_time: 30m, alertname: MultiraftdConsumersBehind, exp_alerts: []}
      - eval_time: 45m
        alertname: MultiraftdConsumersBehind
        exp_alerts:
          - exp_labels: {consumer_group: billing, topic: orders, severity: warning}
            exp_annotations:
              summary: "Consumer group billing lags by 34m 0s on topic orders, and the lag is growing"
              description: "Run mrctl consumer describe billing for the likely cause, such as an open transaction, and a suggested fix. Batch consumers lag between runs, so exclude their consumer groups from this rule by name."

  - name: ConsumersBehind fires for a consumer group that waits for an open transaction.
    interval: 1m
    input_series:
      - {series: 'multiraft_consumer_lag_seconds{consumer_group="billing", topic="orders"}', values: "0x70"}
      - {series: 'multiraft_consumer_lag_with_open_transactions_seconds{consumer_group="billing", topic="orders"}', values: "0x10 0+60x60"}
    alert_rule_test:
      - eval_time: 45m
        alertname: MultiraftdConsumersBehind
        exp_alerts:
          - exp_labels: {consumer_group: billing, topic: orders, severity: warning}
            exp_annotations:
              summary: "Consumer group billing lags by 34m 0s on topic orders, and the lag is growing"
              description: "Run mrctl consumer describe billing for the likely cause, such as an open transaction, and a suggested fix. Batch consumers lag between runs, so exclude their consumer groups from this rule by name."

  - name: LimitNearlyReached fires once for each limit, with the fullest node's value.
    interval: 1m
    input_series:
      - {series: 'multiraft_limit_used{job="multiraftd", instance="node1:7090", limit="queues"}', values: "79x10 85x20"}
      - {series: 'multiraft_limit_max{job="multiraftd", instance="node1:7090", limit="queues"}', values: "100x31"}
      - {series: 'multiraft_limit_used{job="multiraftd", instance="node2:7090", limit="queues"}', values: "79x10 80x20"}
      - {series: 'multiraft_limit_max{job="multiraftd", instance="node2:7090", limit="queues"}', values: "100x31"}
    alert_rule_test:
      - {eval_time: 10m, alertname: MultiraftdLimitNearlyReached, exp_alerts: []}
      - eval_time: 25m
        alertname: MultiraftdLimitNearlyReached
        exp_alerts:
          - exp_labels: {job: multiraftd, limit: queues, severity: warning}
            exp_annotations:
              summary: "The limit queues is 85% used"
              description: "Run mrctl cluster health, which names what fills the limit, what happens at the limit, and the remedy."

  - name: ConsumerLagMissing fires for a lasting gap, but not for a burst of finished consumer groups.
    interval: 1m
    input_series:
      - {series: 'multiraft_consumer_groups_without_lag{job="multiraftd", instance="node1:7090"}', values: "500x15 0x14 2x40"}
      - {series: 'multiraft_consumer_groups_without_lag{job="multiraftd", instance="node2:7090"}', values: "0x30 1x40"}
    alert_rule_test:
      - {eval_time: 15m, alertname: MultiraftdConsumerLagMissing, exp_alerts: []}
      - {eval_time: 45m, alertname: MultiraftdConsumerLagMissing, exp_alerts: []}
      - eval_time: 65m
        alertname: MultiraftdConsumerLagMissing
        exp_alerts:
          - exp_labels: {job: multiraftd, severity: warning}
            exp_annotations:
              summary: "3 running consumer groups have no lag metrics"
              description: "MultiraftdConsumersBehind cannot fire for these consumer groups, because their coordinator has reached a limit of lag monitoring. Run mrctl consumer describe GROUP for the lag of one group. Delete unused committed offsets, or add nodes."

  - name: CertificateExpires fires 14 days before expiry and ignores addresses without TLS.
    interval: 1m
    input_series:
      - {series: 'multiraft_tls_certificate_expires_timestamp_seconds{job="multiraftd", instance="node1:7090", address="peer"}', values: "1211400x120"}
      - {series: 'multiraft_tls_certificate_expires_timestamp_seconds{job="multiraftd", instance="node1:7090", address="client"}', values: "0x120"}
    alert_rule_test:
      - {eval_time: 40m, alertname: MultiraftdCertificateExpires, exp_alerts: []}
      - eval_time: 60m
        alertname: MultiraftdCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, job: multiraftd, instance: "node1:7090", address: peer}
            exp_annotations:
              summary: "The TLS certificate of node1:7090 for its peer address expires in 13d 23h 30m 0s"
              description: "Replace the certificate files; the node reloads them without a restart. New connections to the node fail once the certificate has expired. See docs/tls.md."

  - name: ErasureOverdue tolerates a node that catches up after its start, and fires for one that is stuck.
    interval: 1m
    input_series:
      - {series: 'multiraft_store_deleted_data_age_seconds{job="multiraftd", instance="node1:7090"}', values: "900000x10 60x60"}
      - {series: 'multiraft_store_deleted_data_age_seconds{job="multiraftd", instance="node2:7090"}', values: "604000+60x70"}
    alert_rule_test:
      - {eval_time: 35m, alertname: MultiraftdErasureOverdue, exp_alerts: []}
      - eval_time: 60m
        alertname: MultiraftdErasureOverdue
        exp_alerts:
          - exp_labels: {job: multiraftd, instance: "node2:7090", severity: warning}
            exp_annotations:
              summary: node2:7090 may still have data that was deleted over seven days ago
              description: "The node cannot rewrite a file. Check its free disk space, and run mrctl cluster erase-deleted to see the file. Adjust this alert if you have changed --erase-deadline."

  - name: CompactionBehind ignores a pass of 20 minutes, and fires for one that does not finish.
    interval: 1m
    input_series:
      - {series: 'multiraft_compaction_delay_seconds{job="multiraftd", instance="node1:7090"}', values: "0+60x19 0+60x45 0x10"}
    alert_rule_test:
      - {eval_time: 19m, alertname: MultiraftdCompactionBehind, exp_alerts: []}
      - eval_time: 60m
        alertname: MultiraftdCompactionBehind
        exp_alerts:
          - exp_labels: {job: multiraftd, instance: "node1:7090", severity: warning}
            exp_annotations:
              summary: Log compaction on node1:7090 is 40m 0s behind
              description: "A compaction pass has been waiting or running for more than 30 minutes, so compacted topics keep growing. If the node writes at its --compaction-rate, raise that limit. Otherwise give the node more CPU or memory, or spread the compacted partitions over more nodes."
      - {eval_time: 70m, alertname: MultiraftdCompactionBehind, exp_alerts: []}

  - name: TransactionOpenTooLong ignores a transaction of 15 minutes, and fires for a longer one.
    interval: 1m
    input_series:
      - {series: 'multiraft_transaction_oldest_open_seconds{job="multiraftd", instance="node1:7090"}', values: "0+60x15 0+60x30 0x10"}
    alert_rule_test:
      - {eval_time: 15m, alertname: MultiraftdTransactionOpenTooLong, exp_alerts: []}
      - eval_time: 41m
        alertname: MultiraftdTransactionOpenTooLong
        exp_alerts:
          - exp_labels: {job: multiraftd, instance: "node1:7090", severity: warning}
            exp_annotations:
              summary: A transaction on node1:7090 has been open for 25m 0s
              description: "read_committed consumers of its partitions cannot read past it. Run mrctl cluster health to see its transactional ID, and check that producer."
      - {eval_time: 50m, alertname: MultiraftdTransactionOpenTooLong, exp_alerts: []}

  - name: CompactionFailing ignores a single failure, and fires for a failure every minute.
    interval: 1m
    input_series:
      - {series: 'multiraft_compaction_failures_total{job="multiraftd", instance="node1:7090"}', values: "0x4 1x24 1+1x30"}
    alert_rule_test:
      - {eval_time: 12m, alertname: MultiraftdCompactionFailing, exp_alerts: []}
      - {eval_time: 25m, alertname: MultiraftdCompactionFailing, exp_alerts: []}
      - eval_time: 55m
        alertname: MultiraftdCompactionFailing
        exp_alerts:
          - exp_labels: {job: multiraftd, instance: "node1:7090", severity: warning}
            exp_annotations:
              summary: Log compaction on node1:7090 keeps failing
              description: "Compacted topics keep growing until a pass succeeds. The usual cause is a nearly full disk. Run mrctl cluster health, and search the node's log for the word compact."
