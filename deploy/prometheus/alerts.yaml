# Alerts on what multiraftd's /metrics say, for Prometheus 2.42 and later. The scrape job must be named multiraftd.
# Each has its paragraph in docs/troubleshooting.md. "critical": clients wait, or will before long. "warning": the cluster
# goes on, but not through one more fault, or slower than it should.
groups:
  - name: multiraftd
    rules:
      - alert: MultiraftdNodeDown
        expr: up{job="multiraftd"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "Groups with a replica there go on while a majority of their replicas is up. mrctl cluster health says which node it is and what to type."

      - alert: MultiraftdNodeNotReady
        expr: multiraft_node_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          description: "The process runs, but knows no leader of the metadata group, or its replicas have not started. Ask its /readyz."

      - alert: MultiraftdNodeNotScraped
        expr: max(multiraft_nodes) > count(up{job="multiraftd"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The cluster has {{ $value }} nodes, and Prometheus knows fewer"
          description: "Add the missing nodes to the scrape job, or remove from the cluster those that are gone for good (mrctl node remove)."

      - alert: MultiraftdNoLeader
        expr: sum(multiraft_replicas_without_leader) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} replicas know no leader"
          description: "Elections take a few seconds. For longer, a majority of the replicas is down or out of reach, or disks are too slow: mrctl cluster health names the groups."

      - alert: MultiraftdUnderReplicated
        expr: sum(multiraft_groups_under_replicated) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} groups are under-replicated"
          description: "A member is down or lacks committed entries. Appends go on with a majority; one more fault may stop them. mrctl cluster health names nodes and groups."

      - alert: MultiraftdReplicaFailed
        expr: multiraft_replicas_failed > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} have failed"
          description: "A broken invariant stopped them, or their disk went back in time. mrctl group describe shows why; keep the log and the data directory."

      - alert: MultiraftdLeadersUnbalanced
        expr: max(multiraft_replicas_leading) - min(multiraft_replicas_leading) > clamp_min(0.5 * avg(multiraft_replicas_leading), 3)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "One node leads {{ $value }} groups more than another"
          description: "The controller evens leaders out within minutes. It can't where a node is down or draining, its disk is full, or its replicas lag: mrctl cluster status, mrctl cluster health."

      - alert: MultiraftdManyElections
        expr: sum(increase(multiraft_replica_elections_total[1h])) / clamp_min(sum(multiraft_replicas_leading), 1) > 5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value | printf "%.1f" }} elections per group in the last hour'
          description: "Each stops the group's appends for a moment. Restarts cause one per group. More come from nodes that pause (memory, processors), from slow disks, or from an --election-timeout that is too short for the network."

      - alert: MultiraftdCommitSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(multiraft_append_stage_duration_seconds_bucket{stage="commit"}[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'On {{ $labels.instance }} one append in a hundred waits {{ $value | printf "%.2f" }} s for a majority'
          description: "Compare with the fsync and replication times of all nodes: the second fastest disk of a group and the way to it set its pace."

      - alert: MultiraftdFsyncSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(multiraft_store_fsync_duration_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'On {{ $labels.instance }} one fsync in a hundred takes {{ $value | printf "%.2f" }} s'
          description: "The disk is slow or busy with other things: iostat -x. Elections begin when it stalls for an election timeout."

      - alert: MultiraftdDiskStalled
        expr: increase(multiraft_replica_stall_handovers_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} has stalled"
          description: "A write was not synced for an election timeout, and the node gave leaderships away. Look at the disk (iostat -x, dmesg); if it does not recover, stop the node."

      - alert: MultiraftdDiskFull
        expr: multiraft_disk_space_level > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full: appends are refused"
          description: "Make room, enlarge the disk, or keep less (mrctl topic alter --retention-bytes, mrctl topic delete). Appends go on by themselves. Delete nothing in the data directory."

      - alert: MultiraftdDiskFillsUp
        expr: multiraft_disk_free_bytes / multiraft_disk_bytes < 0.15 or (predict_linear(multiraft_disk_free_bytes[6h], 24 * 3600) < 0 and multiraft_disk_free_bytes / multiraft_disk_bytes < 0.5)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} fills up"
          description: "Less than 15 % is free, or less than half and none in a day if it goes on like this. Appends are refused below 512 MiB."

      - alert: MultiraftdAppendsRefused
        expr: sum by (instance, reason) (rate(multiraft_router_appends_failed_total{reason=~"overloaded|no_leader|outcome_unknown|replica_failed|corrupt_batch"}[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} answers {{ $value | printf "%.0f" }} appends per second with {{ $labels.reason }}'
          description: "docs/errors.md says what each reason means and whether clients try again."

      - alert: MultiraftdConsumersBehind
        expr: max by (consumer_group, topic) (multiraft_consumer_lag_seconds > 900 and deriv(multiraft_consumer_lag_seconds[10m]) > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Consumer group {{ $labels.consumer_group }} is {{ $value | humanizeDuration }} behind in topic {{ $labels.topic }}, and falls further behind"
          description: "mrctl consumer describe {{ $labels.consumer_group }} says whose fault it is and what to do. Who reads only now and then is behind in between: leave such groups out of this rule by their names."

      - alert: MultiraftdCertificateExpires
        expr: multiraft_tls_certificate_expires_timestamp_seconds > 0 and multiraft_tls_certificate_expires_timestamp_seconds < time() + 14 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} for its {{ $labels.address }} address ends in {{ with printf `multiraft_tls_certificate_expires_timestamp_seconds{instance='%s',address='%s'} - time()` $labels.instance $labels.address | query }}{{ . | first | value | humanizeDuration }}{{ end }}"
          description: "Put a new one in its place: nothing restarts. When it has ended, new connections to the node fail. docs/security.md has more."
