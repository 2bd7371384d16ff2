# The deliberate differences between the responses of multiraftd and of Apache Kafka. Any other
# difference fails make test-kafka-diff. After a change to this file, run make gen to update
# docs/kafka-reference.md.
#
# An entry has a reason, which is written for users and describes both behaviors, and one case for
# each field that differs. A case has these keys:
#
#   request       the name of the request, as in docs/kafka-reference.md
#   versions      3, 3-7 or 3+
#   field         the field as the test prints it, with the key of each list item in brackets
#   kafka         Kafka's value as the test prints it
#   multiraftd    multiraftd's value
#   when          optional: a regular expression that must match the request as the test prints it,
#                 without the list items that the field does not belong to
#   whole         optional: if true, when is matched against the request with all its list items
#   intermittent  optional: true if the difference depends on timing, or only other seeds show it
#
# In keys and values, * matches any text and | separates alternatives. A list item that only one
# response has is "present" in that response and "absent" in the other.
#
# The default run fails if a case that is not intermittent matches nothing.

- reason: >-
    Streams groups, the requests that manage Kafka's controllers and features, and the requests
    between Kafka's brokers and share coordinators are not supported.
  cases:
    - request: ApiVersions
      versions: 0+
      field: >-
        ApiKeys[*ShareGroupState* | StreamsGroup* |
        AddRaftVoter | RemoveRaftVoter | UnregisterBroker | UnregisterController |
        UpdateFeatures]
      kafka: present
      multiraftd: absent

- reason: >-
    Delegation tokens are not supported, so these requests always get `DELEGATION_TOKEN_AUTH_DISABLED`.
    Kafka returns another error to a client that has not authenticated.
  cases:
    - {request: CreateDelegationToken, versions: 1+, field: ErrorCode, kafka: DELEGATION_TOKEN_REQUEST_NOT_ALLOWED, multiraftd: DELEGATION_TOKEN_AUTH_DISABLED}
    - {request: RenewDelegationToken, versions: 1+, field: ErrorCode, kafka: DELEGATION_TOKEN_REQUEST_NOT_ALLOWED, multiraftd: DELEGATION_TOKEN_AUTH_DISABLED}
    - {request: ExpireDelegationToken, versions: 1+, field: ErrorCode, kafka: DELEGATION_TOKEN_REQUEST_NOT_ALLOWED, multiraftd: DELEGATION_TOKEN_AUTH_DISABLED}
    - {request: DescribeDelegationToken, versions: 1+, field: ErrorCode, kafka: DELEGATION_TOKEN_REQUEST_NOT_ALLOWED, multiraftd: DELEGATION_TOKEN_AUTH_DISABLED}

- reason: The only features are `group.version` at level 1, `share.version` and `transaction.version` at level 2, and `metadata.version` at the level of Kafka 4.0. They cannot be changed.
  cases:
    - {request: ApiVersions, versions: 3+, field: "FinalizedFeatures[eligible.leader.replicas.version | streams.version]", kafka: present, multiraftd: absent}
    - {request: ApiVersions, versions: 3+, field: "SupportedFeatures[eligible.leader.replicas.version | kraft.version | streams.version]", kafka: present, multiraftd: absent}
    - {request: ApiVersions, versions: 3+, field: "FinalizedFeatures[metadata.version].MinVersionLevel", kafka: "33", multiraftd: "25"}
    - {request: ApiVersions, versions: 3+, field: "FinalizedFeatures[metadata.version].MaxVersionLevel", kafka: "33", multiraftd: "25"}
    - {request: ApiVersions, versions: 3+, field: "SupportedFeatures[metadata.version].MinVersion", kafka: "7", multiraftd: "25"}
    - {request: ApiVersions, versions: 3+, field: "SupportedFeatures[metadata.version].MaxVersion", kafka: "33", multiraftd: "25"}
    - {request: ApiVersions, versions: "3", field: "SupportedFeatures[group.version | share.version | transaction.version]", kafka: absent, multiraftd: present}
    - {request: ApiVersions, versions: 4+, field: "SupportedFeatures[group.version | share.version | transaction.version].MinVersion", kafka: "0", multiraftd: "1"}

- reason: An empty or malformed client software name or version is accepted.
  cases:
    - {request: ApiVersions, versions: 3+, field: ErrorCode, kafka: INVALID_REQUEST, multiraftd: NONE | REBOOTSTRAP_REQUIRED, when: 'ClientSoftwareName:(""|bad name) |ClientSoftwareVersion:(""|-1) '}

- reason: >-
    `AddPartitionsToTxn` ends at version 3, because only Kafka's brokers send the later versions.
    `TxnOffsetCommit` ends at version 5, so it identifies topics by name.
  cases:
    - {request: ApiVersions, versions: 0+, field: "ApiKeys[AddPartitionsToTxn].MaxVersion", kafka: "5", multiraftd: "3"}
    - {request: ApiVersions, versions: 0+, field: "ApiKeys[TxnOffsetCommit].MaxVersion", kafka: "6", multiraftd: "5"}

- reason: >-
    A `read_committed` fetch omits aborted records, so its list of aborted transactions is empty. Kafka
    sends the records and the list, and the consumer drops the records.
  cases:
    - {request: Fetch, versions: 4+, field: "Topics[*].Partitions[*].AbortedTransactions[*]", kafka: present, multiraftd: absent, when: transactions v}

- reason: >-
    A transaction marker has the producer epoch of its transaction. In version 2 of the transaction
    protocol, Kafka's marker has the next epoch.
  cases:
    - {request: Fetch, versions: 4+, field: "Topics[*].Partitions[*].RecordBatches[*].ProducerEpoch", kafka: "1", multiraftd: "0", when: transactions v2}
    - {request: Fetch, versions: 4+, field: "Topics[*].Partitions[*].RecordBatches[*].ProducerEpoch", kafka: "2", multiraftd: "1", when: transactions v2}
    - {request: Fetch, versions: 4+, field: "Topics[*].Partitions[*].RecordBatches[*].ProducerEpoch", kafka: "3", multiraftd: "2", when: transactions v2}

- reason: A search by time, or for the largest timestamp, skips transaction markers. Kafka can return the offset of a marker.
  cases:
    - {request: ListOffsets, versions: 1+, field: "Topics[*].Partitions[*].Offset", kafka: "1", multiraftd: "-1 | 0", when: marker time}
    - {request: ListOffsets, versions: 1+, field: "Topics[*].Partitions[*].Timestamp", kafka: "now", multiraftd: "-1 | 1700000000001", when: marker time}
    - {request: ListOffsets, versions: 1+, field: "Topics[*].Partitions[*].LeaderEpoch", kafka: "current", multiraftd: "-1", when: marker time}

- reason: A transaction writes no marker to a partition in which it has no records, whereas Kafka's marker takes an offset.
  cases:
    - {request: ListOffsets, versions: 1+, field: "Topics[*].Partitions[*].Offset", kafka: "1", multiraftd: "0", when: transaction without records}

- reason: >-
    If a transaction is open, one request aborts it and returns the new epoch, whereas Kafka makes the
    client retry. A request with a wrong epoch is fenced and aborts nothing.
  cases:
    - {request: InitProducerID, versions: 0+, field: ErrorCode, kafka: CONCURRENT_TRANSACTIONS, multiraftd: NONE, when: open transaction}
    - {request: InitProducerID, versions: 3+, field: ErrorCode, kafka: CONCURRENT_TRANSACTIONS, multiraftd: PRODUCER_FENCED, when: future epoch}

- reason: The maximum transaction timeout is 1 hour. Kafka's default maximum is 15 minutes.
  cases:
    - {request: InitProducerID, versions: 0+, field: ErrorCode, kafka: INVALID_TRANSACTION_TIMEOUT, multiraftd: NONE, when: "TransactionTimeoutMillis:3600000 "}

- reason: >-
    Every transactional write must name the producer's transactional ID. Kafka checks the ID only in a
    transaction's first write to a partition.
  cases:
    - {request: Produce, versions: 3+, field: "Topics[*].Partitions[*].ErrorCode", kafka: NONE, multiraftd: INVALID_REQUEST, when: without ID}
    - {request: TxnOffsetCommit, versions: 0+, field: "Topics[*].Partitions[*].ErrorCode", kafka: NONE, multiraftd: INVALID_REQUEST, when: without ID}

- reason: >-
    With `require_stable`, a request for all offsets also reports a partition whose first offset is in
    an open transaction, which Kafka omits. An offset is stable if it was committed after the
    transaction's offset, because the transaction can no longer change it.
  cases:
    - {request: OffsetFetch, versions: "7", field: "Topics[*]", kafka: absent, multiraftd: present, when: first offset is pending}
    - {request: OffsetFetch, versions: 8+, field: "Groups[*].Topics[*]", kafka: absent, multiraftd: present, when: first offset is pending}
    - {request: OffsetFetch, versions: "7", field: "Topics[*].Partitions[0].ErrorCode", kafka: UNSTABLE_OFFSET_COMMIT, multiraftd: NONE, when: is superseded}
    - {request: OffsetFetch, versions: 8+, field: "Groups[*].Topics[*].Partitions[0].ErrorCode", kafka: UNSTABLE_OFFSET_COMMIT, multiraftd: NONE, when: is superseded}

- reason: >-
    Offsets in an open transaction do not create their consumer group. A commit by an unknown member of
    that group therefore gets `ILLEGAL_GENERATION` instead of `UNKNOWN_MEMBER_ID`.
  cases:
    - {request: TxnOffsetCommit, versions: 3+, field: "Topics[*].Partitions[*].ErrorCode", kafka: UNKNOWN_MEMBER_ID, multiraftd: ILLEGAL_GENERATION, when: "Group:simple .*MemberID:stranger"}

- reason: multiraftd still offers the oldest versions of five requests, which Kafka 4.0 removed.
  cases:
    - {request: ApiVersions, versions: 0+, field: "ApiKeys[CreateTopics].MinVersion", kafka: "2", multiraftd: "0"}
    - {request: ApiVersions, versions: 0+, field: "ApiKeys[DeleteTopics | DescribeConfigs | DescribeLogDirs | ListOffsets].MinVersion", kafka: "1", multiraftd: "0"}

- reason: >-
    The internal topics `__consumer_offsets`, `__share_group_state` and `__transaction_state` do not
    exist by default. Committed offsets are stored in the coordinators' Raft groups.
  cases:
    - {request: Metadata, versions: 0+, field: "Topics[__consumer_offsets | __transaction_state | __share_group_state]", kafka: present, multiraftd: absent}
    - {request: DescribeLogDirs, versions: 0+, field: "Dirs[0].Topics[__consumer_offsets | __transaction_state | __share_group_state]", kafka: present, multiraftd: absent}
    - {request: Produce, versions: 3+, field: "Topics[__consumer_offsets | __transaction_state].Partitions[0].ErrorCode", kafka: INVALID_TOPIC_EXCEPTION, multiraftd: UNKNOWN_TOPIC_OR_PARTITION}
    - {request: Metadata, versions: 0+, field: "Topics[__consumer_offsets | __transaction_state].ErrorCode", kafka: NONE, multiraftd: UNKNOWN_TOPIC_OR_PARTITION}
    - {request: DescribeTopicPartitions, versions: 0+, field: "Topics[__consumer_offsets | __transaction_state | __share_group_state]", kafka: present, multiraftd: absent}
    - {request: ListConfigResources, versions: 1+, field: "ConfigResources[2 __consumer_offsets | 2 __transaction_state | 2 __share_group_state]", kafka: present, multiraftd: absent}
    - {request: CreateTopics, versions: 0+, field: "Topics[__consumer_offsets | __transaction_state].ErrorCode", kafka: TOPIC_ALREADY_EXISTS, multiraftd: INVALID_REQUEST}

- reason: >-
    Versions 10 and 11 look up topics by ID, which Kafka rejects. A request that mixes names and IDs
    returns all its topics, whereas Kafka ignores the names.
  cases:
    - {request: Metadata, versions: 10-11, field: AuthorizedOperations, kafka: "-2147483648", multiraftd: "8096", when: &byID 'TopicID:[^0]|Topic:null', whole: true}
    - {request: Metadata, versions: 10-11, field: "Brokers[*]", kafka: absent, multiraftd: present, when: *byID, whole: true}
    - {request: Metadata, versions: 10-11, field: ClusterID, kafka: "null", multiraftd: this cluster, when: *byID, whole: true}
    - {request: Metadata, versions: 10-11, field: ControllerID, kafka: "-1", multiraftd: a live broker, when: *byID, whole: true}
    - {request: Metadata, versions: 10-11, field: "Topics[*].ErrorCode", kafka: INVALID_REQUEST, multiraftd: UNKNOWN_TOPIC_OR_PARTITION, when: *byID, whole: true, intermittent: true}
    - {request: Metadata, versions: 10-11, field: "Topics[*]", kafka: present, multiraftd: absent, when: *byID, whole: true}
    - {request: Metadata, versions: 10-11, field: "Topics[*]", kafka: absent, multiraftd: present, when: *byID, whole: true}
    - {request: Metadata, versions: 12+, field: 'Topics["" | a | a(deleted)]', kafka: absent, multiraftd: present, when: 'TopicID:0 .*TopicID:[^0]|TopicID:[^0].*TopicID:0 ', whole: true}

- reason: During a reassignment, the current replicas are listed first. Kafka lists the target replicas first.
  cases:
    - {request: Metadata, versions: 0+, field: "Topics[moving].Partitions[0].Replicas", kafka: "[3 2]", multiraftd: "[2 3]"}

- reason: There are no eligible leader replicas (KIP-966), because Raft decides which replica may lead.
  cases:
    - {request: DescribeTopicPartitions, versions: 0+, field: "Topics[single].Partitions[0].EligibleLeaderReplicas", kafka: "[*]", multiraftd: "[]", when: a broker is down}
    - {request: DescribeTopicPartitions, versions: 0+, field: "Topics[single].Partitions[0].LastKnownELR", kafka: "[*]", multiraftd: "[]", when: a broker is down}

- reason: >-
    A voter's directory ID is the ID of its data directory; a static Kafka quorum reports none. A
    voter that lags has no caught-up time, whereas Kafka reports when it was last caught up.
  cases:
    - {request: DescribeQuorum, versions: 2+, field: "Topics[__cluster_metadata].Partitions[0].CurrentVoters[*].ReplicaDirectoryID", kafka: "0", multiraftd: an unknown ID}
    - {request: DescribeQuorum, versions: 1+, field: "Topics[__cluster_metadata].Partitions[0].CurrentVoters[*].LastCaughtUpTimestamp", kafka: now, multiraftd: "-1", intermittent: true}

- reason: >-
    Some invalid requests make Kafka fail with `UNKNOWN_SERVER_ERROR` or send no response. multiraftd
    returns a specific error for the invalid item: an undecodable batch, a zero topic ID in a fetch
    session, an empty topic name, a repeated resource, or `ANY` or `MATCH` in a new ACL.
  cases:
    - {request: Produce, versions: 3+, field: "Topics[*].Partitions[*].ErrorCode", kafka: UNKNOWN_SERVER_ERROR, multiraftd: INVALID_RECORD, when: unknown codec|corrupt gzip data}
    - {request: Fetch, versions: 13+, field: ErrorCode, kafka: UNKNOWN_SERVER_ERROR, multiraftd: NONE, when: 'SessionEpoch:\d.*TopicID:0 '}
    - {request: Fetch, versions: 13+, field: ErrorCode, kafka: UNKNOWN_SERVER_ERROR, multiraftd: NONE, when: 'SessionID:session', intermittent: true}
    - {request: DescribeTopicPartitions, versions: 0+, field: "Topics[*].ErrorCode", kafka: UNKNOWN_SERVER_ERROR, multiraftd: NONE | INVALID_TOPIC_EXCEPTION | UNKNOWN_TOPIC_OR_PARTITION,
       when: &emptyName '\{Topic:""\}.*Cursor:null', whole: true}
    - {request: DescribeTopicPartitions, versions: 0+, field: "Topics[*]", kafka: present, multiraftd: absent, when: *emptyName, whole: true}
    - {request: DescribeTopicPartitions, versions: 0+, field: NextCursor, kafka: "null", multiraftd: present, when: *emptyName}
    - {request: AlterConfigs, versions: 0+, field: (outcome), kafka: no response, multiraftd: response, when: duplicate}
    - {request: CreateACLs, versions: 1+, field: "Results[*].ErrorCode", kafka: UNKNOWN_SERVER_ERROR, multiraftd: INVALID_REQUEST, when: ':(ANY|MATCH)\b'}

- reason: If an item of a request has two errors, multiraftd may report the other one.
  cases:
    - {request: Produce, versions: 3+, field: "Topics[*].Partitions[*].ErrorCode", kafka: INVALID_RECORD, multiraftd: NOT_LEADER_FOR_PARTITION, when: "NotLeader:true"}
    - {request: Produce, versions: 10+, field: "Brokers[*]", kafka: absent, multiraftd: present, when: '(empty records|two batches|truncated batch|magic 1|Acks:2 ).*NotLeader:true', whole: true}
    - {request: Fetch, versions: 13+, field: "Topics[*].Partitions[*].ErrorCode", kafka: UNKNOWN_TOPIC_OR_PARTITION, multiraftd: INCONSISTENT_TOPIC_ID, when: "SessionID:session"}
    - {request: ListOffsets, versions: 4+, field: "Topics[*].Partitions[*].ErrorCode", kafka: FENCED_LEADER_EPOCH | UNKNOWN_LEADER_EPOCH, multiraftd: NOT_LEADER_FOR_PARTITION, when: "NotLeader:true"}
    - {request: OffsetForLeaderEpoch, versions: 2+, field: "Topics[*].Partitions[*].ErrorCode", kafka: FENCED_LEADER_EPOCH | UNKNOWN_LEADER_EPOCH, multiraftd: NOT_LEADER_FOR_PARTITION, when: "NotLeader:true"}
    - {request: OffsetCommit, versions: 2+, field: "Topics[*].Partitions[*].ErrorCode", kafka: OFFSET_METADATA_TOO_LARGE, when: '\(4097 bytes',
       multiraftd: STALE_MEMBER_EPOCH | ILLEGAL_GENERATION | UNKNOWN_MEMBER_ID | REBALANCE_IN_PROGRESS}
    - {request: AlterConfigs, versions: 0+, field: "Resources[TOPIC missing].ErrorCode", kafka: UNKNOWN_TOPIC_OR_PARTITION, multiraftd: INVALID_CONFIG, when: "Name:unclean.leader.election.enable Value:true"}
    - {request: ConsumerGroupHeartbeat, versions: 0+, field: ErrorCode, kafka: UNSUPPORTED_ASSIGNOR, multiraftd: NOT_COORDINATOR, when: "Group:far ", intermittent: true}
    - {request: IncrementalAlterConfigs, versions: 0+, field: "Resources[TOPIC bad name].ErrorCode", kafka: INVALID_CONFIG, multiraftd: INVALID_TOPIC_EXCEPTION, when: "Op:(APPEND|SUBTRACT)"}
    - {request: AlterUserSCRAMCredentials, versions: "0", field: "Results[*].ErrorCode", kafka: RESOURCE_NOT_FOUND, multiraftd: DUPLICATE_RESOURCE | UNSUPPORTED_SASL_MECHANISM | UNACCEPTABLE_CREDENTIAL, when: duplicate}

- reason: >-
    These are accepted, although Kafka rejects them: any value of `acks`, zstd before version 7, and a
    batch whose first offset is not 0.
  cases:
    - {request: Produce, versions: 3+, field: "Topics[*].Partitions[*].ErrorCode", kafka: INVALID_REQUIRED_ACKS, multiraftd: "*", when: "Acks:2 "}
    - {request: Produce, versions: 3-6, field: "Topics[*].Partitions[*].ErrorCode", kafka: UNSUPPORTED_COMPRESSION_TYPE, multiraftd: "*", when: "Attributes:4 "}
    - {request: Produce, versions: 3+, field: "Topics[*].Partitions[*].ErrorCode", kafka: INVALID_RECORD, multiraftd: NONE, when: "FirstOffset:7 "}

- reason: >-
    A batch is rejected if its records have wrong offset deltas, or if the producer has marked it as
    `LogAppendTime`. Kafka accepts such a batch.
  cases:
    - {request: Produce, versions: 3+, field: "Topics[*].Partitions[*].ErrorCode", kafka: NONE, multiraftd: INVALID_RECORD, when: wrong record offset delta|log append time from producer}

- reason: If a request lists a partition twice, both batches are stored and each gets a result. Kafka drops the first batch.
  cases:
    - {request: Produce, versions: 3+, field: "Topics[*].Partitions[*]", kafka: absent, multiraftd: present, when: duplicate}

- reason: >-
    A duplicate batch on a `CreateTime` topic has no log append time. Kafka returns the batch's largest
    timestamp.
  cases:
    - {request: Produce, versions: 3+, field: "Topics[*].Partitions[*].LogAppendTime", kafka: "1700000000*", multiraftd: "-1", when: "ProducerID:producer"}

- reason: The leader hint of a partition without a leader has no leader epoch.
  cases:
    - {request: Produce, versions: 10+, field: "Topics[single*].Partitions[0].CurrentLeader.LeaderEpoch", kafka: current, multiraftd: "-1", when: a broker is down}
    - {request: Fetch, versions: 16+, field: "Topics[single*].Partitions[0].CurrentLeader.LeaderEpoch", kafka: current, multiraftd: "-1", when: a broker is down}

- reason: A follower serves only consumers that name its rack. Kafka's followers serve all consumers (KIP-392).
  cases:
    - {request: Fetch, versions: 11+, field: "Topics[*].Partitions[*].ErrorCode", kafka: NONE, multiraftd: NOT_LEADER_FOR_PARTITION, when: "NotLeader:true"}
    - {request: Fetch, versions: 16+, field: "Brokers[*]", kafka: absent, multiraftd: present, when: "NotLeader:true", whole: true}

- reason: >-
    If a request both adds and forgets partitions and so leaves its fetch session empty, the response
    is empty. Kafka reads the added partitions once.
  cases:
    - {request: Fetch, versions: 7+, field: "Topics[*]", kafka: present, multiraftd: absent, when: 'SessionID:session.* Topics:\[.*ForgottenTopics:\[', whole: true, intermittent: true}

- reason: >-
    A response contains only whole batches, except in a backlog with transaction markers. Where Kafka uses up the byte limit with part of a batch,
    multiraftd may return a batch of another partition.
  cases:
    - {request: Fetch, versions: 4+, field: "Topics[*].Partitions[*].RecordBatches[*]", kafka: absent, multiraftd: present, when: ' MaxBytes:\d{3} .*PartitionMaxBytes:\d{3} .*PartitionMaxBytes', whole: true}

- reason: >-
    A compacted batch ends at its last remaining record, so a fetch from a later offset starts with the
    next batch. Kafka keeps the batch's original last offset, and returns that batch first.
  cases:
    - {request: Fetch, versions: 4+, field: "Topics[compacted*].Partitions[0].RecordBatches[0].LastOffsetDelta", kafka: "2", multiraftd: "1", when: last record removed}
    - {request: Fetch, versions: 4+, field: "Topics[compacted*].Partitions[0].RecordBatches[0].FirstOffset", kafka: "31", multiraftd: "34", when: &removedTail offset after the last remaining record}
    - {request: Fetch, versions: 4+, field: "Topics[compacted*].Partitions[0].RecordBatches[0].LastOffsetDelta", kafka: "2", multiraftd: "0", when: *removedTail}
    - {request: Fetch, versions: 4+, field: "Topics[compacted*].Partitions[0].RecordBatches[0].MaxTimestamp", kafka: "1700000000062", multiraftd: "1700000000064", when: *removedTail}
    - {request: Fetch, versions: 4+, field: "Topics[compacted*].Partitions[0].RecordBatches[0].Records[0].Offset", kafka: "32", multiraftd: "34", when: *removedTail}
    - {request: Fetch, versions: 4+, field: "Topics[compacted*].Partitions[0].RecordBatches[0].Records[0].Timestamp", kafka: "1700000000062", multiraftd: "1700000000064", when: *removedTail}
    - {request: Fetch, versions: 4+, field: "Topics[compacted*].Partitions[0].RecordBatches[0].Records[0].Key", kafka: '"d"', multiraftd: '"old"', when: *removedTail}
    - {request: Fetch, versions: 4+, field: "Topics[compacted*].Partitions[0].RecordBatches[0].Records[0].Value", kafka: '"value62"', multiraftd: '"value64"', when: *removedTail}

- reason: >-
    Compaction does not mark a batch that contains tombstones. Kafka sets the batch's delete horizon
    attribute, which consumers ignore.
  cases:
    - {request: Fetch, versions: 4+, field: "Topics[compacted*].Partitions[0].RecordBatches[0].Attributes", kafka: "64", multiraftd: "0", when: tombstone}

- reason: >-
    Version 0 returns only the earliest or the latest offset, and rejects a search by time. Kafka responds
    without an error.
  cases:
    - {request: ListOffsets, versions: "0", field: "Topics[*].Partitions[*].ErrorCode", kafka: NONE | UNKNOWN_TOPIC_OR_PARTITION, multiraftd: UNSUPPORTED_VERSION, when: 'Timestamp:\d'}

- reason: >-
    The earliest offset has the current leader epoch instead of the epoch of its record. The search for
    the largest timestamp skips deleted records, which Kafka may still return.
  cases:
    - {request: ListOffsets, versions: 4+, field: "Topics[*].Partitions[*].LeaderEpoch", kafka: previous, multiraftd: current, when: "Timestamp:-[24] "}
    - {request: ListOffsets, versions: 7+, field: "Topics[*].Partitions[*].LeaderEpoch", kafka: current, multiraftd: "-1", when: &deletedMaximum "after DeleteRecords.*Timestamp:-3 "}
    - {request: ListOffsets, versions: 7+, field: "Topics[*].Partitions[*].Offset", kafka: "*", multiraftd: -1 | 6, when: *deletedMaximum}
    - {request: ListOffsets, versions: 7+, field: "Topics[*].Partitions[*].Timestamp", kafka: "1700000000*", multiraftd: "-1 | 1700000000040", when: *deletedMaximum}

- reason: >-
    The request that auto-creates a topic already returns the topic. Kafka returns a retriable error
    first.
  cases:
    - {request: Metadata, versions: 0+, field: "Topics[auto*].ErrorCode", kafka: UNKNOWN_TOPIC_OR_PARTITION, multiraftd: NONE}

- reason: A topic has at most 1,000 partitions.
  cases:
    - {request: CreateTopics, versions: 0+, field: "Topics[*].ErrorCode", kafka: NONE, multiraftd: INVALID_PARTITIONS, when: "NumPartitions:1001 "}
    - {request: CreateTopics, versions: 0+, field: "Topics[*].ErrorCode", kafka: POLICY_VIOLATION, multiraftd: INVALID_PARTITIONS, when: "NumPartitions:2147483647 "}
    - {request: CreatePartitions, versions: 0+, field: "Topics[*].ErrorCode", kafka: NONE, multiraftd: INVALID_PARTITIONS, when: "Count:1001 "}

- reason: >-
    A null value of a setting selects the default, and two names may differ only in `.` and `_`. Kafka
    rejects both.
  cases:
    - {request: CreateTopics, versions: 0+, field: "Topics[*].ErrorCode", kafka: INVALID_CONFIG, multiraftd: NONE | INVALID_REPLICATION_FACTOR | INVALID_PARTITIONS, when: "Value:null"}
    - {request: CreateTopics, versions: 0+, field: "Topics[x_y].ErrorCode", kafka: INVALID_TOPIC_EXCEPTION, multiraftd: NONE}

- reason: An empty replica assignment counts as no assignment. Kafka rejects it.
  cases:
    - {request: CreatePartitions, versions: 0+, field: "Topics[*].ErrorCode", kafka: INVALID_REPLICA_ASSIGNMENT, multiraftd: NONE, when: 'Assignment:\[\]', intermittent: true}

- reason: Several entries that have neither a name nor an ID get a single error. Kafka repeats it.
  cases:
    - {request: DeleteTopics, versions: 6+, field: 'Topics[""*]', kafka: present, multiraftd: absent, when: 'Topic:null TopicID:0\}.*Topic:null TopicID:0\}', whole: true, intermittent: true}

- reason: With a timeout of 0, an invalid change gets its usual error instead of `REQUEST_TIMED_OUT`.
  cases:
    - {request: DeleteTopics, versions: 0+, field: "Topics[missing].ErrorCode", kafka: REQUEST_TIMED_OUT, multiraftd: UNKNOWN_TOPIC_OR_PARTITION, when: 'TimeoutMillis:0\}'}

- reason: >-
    The sizes of segment files and their indexes may be outside Kafka's limits, because there are no
    such files. For example, `segment.bytes` may be below 1 MiB or above 2 GiB.
  cases:
    - {request: CreateTopics, versions: 0+, field: "Topics[*].ErrorCode", kafka: INVALID_CONFIG, multiraftd: NONE, when: &smallSegment 'Name:(segment.bytes|index.interval.bytes) (Op:SET )?Value:(1048575|2147483648)|Name:segment.index.bytes (Op:SET )?Value:3\b'}
    - {request: AlterConfigs, versions: 0+, field: "Resources[TOPIC *].ErrorCode", kafka: INVALID_CONFIG, multiraftd: NONE, when: *smallSegment}
    - {request: IncrementalAlterConfigs, versions: 0+, field: "Resources[TOPIC *].ErrorCode", kafka: INVALID_CONFIG, multiraftd: NONE, when: *smallSegment}

- reason: >-
    Values are returned in canonical form, such as `1000` for `+1000`. The default `min.insync.replicas`
    is the majority of the topic's replicas.
  cases:
    - {request: CreateTopics, versions: 5+, field: "Topics[*].Configs[retention.ms].Value", kafka: "*1000*", multiraftd: "1000", when: 'Value:( 1000 |\+1000)\}'}
    - {request: CreateTopics, versions: 5+, field: "Topics[*].Configs[preallocate].Value", kafka: "TRUE", multiraftd: "true"}
    - {request: CreateTopics, versions: 5+, field: "Topics[*].Configs[min.insync.replicas].Value", kafka: "2", multiraftd: "1", when: 'Replicas:\[\w+\]'}

- reason: >-
    `flush.ms`, `retention.ms`, `segment.jitter.ms` and `segment.ms` have no built-in default as a synonym.
    Kafka lists one if its properties file sets it.
  cases:
    - {request: DescribeConfigs, versions: 1+, field: "Resources[TOPIC *].Configs[flush.ms | retention.ms | segment.jitter.ms | segment.ms].ConfigSynonyms[0 | 1]", kafka: present, multiraftd: absent}

- reason: >-
    Unclean leader election is rejected, and so is a `min.insync.replicas` above the majority of three
    or more replicas. Raft elects leaders and commits records with a majority.
  cases:
    - {request: CreateTopics, versions: 0+, field: "Topics[*].ErrorCode", kafka: NONE, multiraftd: INVALID_CONFIG,
       when: &majority 'Name:unclean.leader.election.enable (Op:SET )?Value:true|Name:min.insync.replicas (Op:SET )?Value:3'}
    - {request: AlterConfigs, versions: 0+, field: "Resources[TOPIC *].ErrorCode", kafka: NONE, multiraftd: INVALID_CONFIG, when: *majority}
    - {request: IncrementalAlterConfigs, versions: 0+, field: "Resources[TOPIC *].ErrorCode", kafka: NONE, multiraftd: INVALID_CONFIG, when: *majority}

- reason: >-
    A node reports only the broker settings that tools commonly read. Only the
    [cluster-wide defaults](topics.md#cluster-wide-defaults) can be changed, and not for a single broker.
  cases:
    - {request: DescribeConfigs, versions: 1+, field: "Resources[BROKER*].Configs[*]", kafka: present, multiraftd: absent}
    - {request: DescribeConfigs, versions: 1+, field: "Resources[BROKER *].Configs[*].ReadOnly", kafka: "false", multiraftd: "true"}
    - {request: AlterConfigs, versions: 0+, field: "Resources[BROKER 1 | BROKER 2 | BROKER 3].ErrorCode", kafka: NONE, multiraftd: INVALID_CONFIG}
    - {request: IncrementalAlterConfigs, versions: 0+, field: "Resources[BROKER 1 | BROKER 2 | BROKER 3].ErrorCode", kafka: NONE, multiraftd: INVALID_CONFIG}

- reason: >-
    `num.partitions`, `default.replication.factor`, `offsets.retention.minutes` and
    `transactional.id.expiration.ms` are not read-only.
    `AlterConfigs` can replace the cluster-wide defaults without listing `min.insync.replicas`.
  cases:
    - {request: DescribeConfigs, versions: 1+, field: "Resources[BROKER *].Configs[default.replication.factor | num.partitions | offsets.retention.minutes | transactional.id.expiration.ms].ReadOnly", kafka: "true", multiraftd: "false"}
    - {request: AlterConfigs, versions: 0+, field: "Resources[BROKER].ErrorCode", kafka: INVALID_CONFIG, multiraftd: NONE}

- reason: >-
    A partition that was [added](scaling.md#adding-partitions) after a consumer group began to read its topic
    has the offset 0 until the group commits one.
  cases:
    - {request: OffsetFetch, versions: 2-7, field: "Topics[*].Partitions[*]", kafka: absent, multiraftd: present, when: &added after CreatePartitions}
    - {request: OffsetFetch, versions: 2-7, field: "Topics[*]", kafka: absent, multiraftd: present, when: *added, intermittent: true}
    - {request: OffsetFetch, versions: 1-7, field: "Topics[*].Partitions[*].Offset", kafka: "-1", multiraftd: "0", when: *added, intermittent: true}
    - {request: OffsetFetch, versions: 8+, field: "Groups[*].Topics[*].Partitions[*]", kafka: absent, multiraftd: present, when: *added}
    - {request: OffsetFetch, versions: 8+, field: "Groups[*].Topics[*]", kafka: absent, multiraftd: present, when: *added}
    - {request: OffsetFetch, versions: 8+, field: "Groups[*].Topics[*].Partitions[*].Offset", kafka: "-1", multiraftd: "0", when: *added, intermittent: true}

- reason: >-
    A replication factor below [`min.replication.factor`](topics.md#replication-factor) is raised to it.
    Kafka has no such setting.
  cases:
    - {request: CreateTopics, versions: 5+, field: "Topics[*].ReplicationFactor", kafka: 1 | 2, multiraftd: "3"}
    - {request: DescribeConfigs, versions: 1+, field: "Resources[BROKER *].Configs[min.replication.factor]", kafka: absent, multiraftd: present}

- reason: A node also reports the default of [`leaders.preference`](scaling.md#preferred-zones), which Kafka does not have.
  cases:
    - {request: DescribeConfigs, versions: 1+, field: "Resources[BROKER *].Configs[leaders.preference]", kafka: absent, multiraftd: present}

- reason: A node also reports [`auto.demotion.enable`](scaling.md#slow-nodes), which Kafka does not have.
  cases:
    - {request: DescribeConfigs, versions: 1+, field: "Resources[BROKER *].Configs[auto.demotion.enable]", kafka: absent, multiraftd: present}

- reason: A node also reports the default of [`remote.storage.enable`](topics.md#cluster-wide-defaults), which Kafka has only for a topic.
  cases:
    - {request: DescribeConfigs, versions: 1+, field: "Resources[BROKER *].Configs[remote.storage.enable]", kafka: absent, multiraftd: present}

- reason: >-
    `advertised.listeners` labels each address `PLAINTEXT` or `SSL`, even if clients use SASL there.
    `log.dirs` is the data directory. `transaction.max.timeout.ms` is 1 hour instead of 15 minutes, and
    `producer.id.expiration.ms` is 7 days instead of 1.
  cases:
    - {request: DescribeConfigs, versions: 1+, field: "Resources[BROKER *].Configs[producer.id.expiration.ms].Value", kafka: "86400000", multiraftd: "604800000"}
    - {request: DescribeConfigs, versions: 1+, field: "Resources[BROKER *].Configs[producer.id.expiration.ms].ConfigSynonyms[0].Value", kafka: "86400000", multiraftd: "604800000"}
    - {request: DescribeConfigs, versions: 1+, field: "Resources[BROKER *].Configs[advertised.listeners].Value", kafka: "PLAINTEXT://*", multiraftd: "PLAINTEXT://*"}
    - {request: DescribeConfigs, versions: 1+, field: "Resources[BROKER *].Configs[advertised.listeners].ConfigSynonyms[0].Value", kafka: "PLAINTEXT://*", multiraftd: "PLAINTEXT://*"}
    - {request: DescribeConfigs, versions: 1+, field: "Resources[BROKER *].Configs[log.dirs].Value", kafka: "/*", multiraftd: "/*"}
    - {request: DescribeConfigs, versions: 1+, field: "Resources[BROKER *].Configs[log.dirs].ConfigSynonyms[0].Value", kafka: "/*", multiraftd: "/*"}
    - {request: DescribeConfigs, versions: 1+, field: "Resources[BROKER *].Configs[transaction.max.timeout.ms].Value", kafka: "900000", multiraftd: "3600000"}
    - {request: DescribeConfigs, versions: 1+, field: "Resources[BROKER *].Configs[transaction.max.timeout.ms].ConfigSynonyms[0].Value", kafka: "900000", multiraftd: "3600000"}

- reason: Consumer groups, Streams groups and broker loggers have no settings, and client metrics are not supported.
  cases:
    - {request: ListConfigResources, versions: 1+, field: "ConfigResources[8 1 | 8 2 | 8 3]", kafka: present, multiraftd: absent}
    - {request: DescribeConfigs, versions: 1+, field: "Resources[CLIENT_METRICS *].ErrorCode", kafka: NONE, multiraftd: INVALID_REQUEST}
    - {request: DescribeConfigs, versions: 1+, field: "Resources[GROUP_CONFIG *].Configs[consumer.* | streams.*]", kafka: present, multiraftd: absent}
    - {request: AlterConfigs, versions: 0+, field: "Resources[GROUP_CONFIG group | CLIENT_METRICS *].ErrorCode", kafka: NONE, multiraftd: INVALID_CONFIG | INVALID_REQUEST}
    - {request: IncrementalAlterConfigs, versions: 0+, field: "Resources[GROUP_CONFIG group | CLIENT_METRICS *].ErrorCode", kafka: NONE | INVALID_CONFIG, multiraftd: INVALID_CONFIG | INVALID_REQUEST}

- reason: >-
    Offsets can still be committed and fetched for a deleted topic, so that its consumers can resume
    after an undelete. Kafka deletes the offsets with the topic.
  cases:
    - {request: OffsetCommit, versions: 2-9, field: "Topics[*(deleted)].Partitions[*].ErrorCode", kafka: UNKNOWN_TOPIC_OR_PARTITION, multiraftd: "*"}
    - {request: OffsetCommit, versions: 10+, field: "Topics[*(deleted)].Partitions[*].ErrorCode", kafka: UNKNOWN_TOPIC_ID, multiraftd: "*"}
    - {request: OffsetFetch, versions: 10+, field: "Groups[*].Topics[*(deleted)].Partitions[*].ErrorCode", kafka: UNKNOWN_TOPIC_ID, multiraftd: NONE}
    - {request: OffsetFetch, versions: 8-9, field: "Groups[*].Topics[*(deleted)].Partitions[*].Offset", kafka: "-1", multiraftd: "*"}

- reason: The empty string is not a valid consumer group ID. Kafka still accepts it for offset commits.
  cases:
    - {request: OffsetCommit, versions: 2+, field: "Topics[*].Partitions[*].ErrorCode", kafka: NONE, multiraftd: INVALID_GROUP_ID, when: '\{Group:"" '}
    - {request: OffsetFetch, versions: 8+, field: 'Groups[""].Topics[*]', kafka: present, multiraftd: absent}
    - {request: DeleteGroups, versions: 0+, field: 'Groups[""].ErrorCode', kafka: NONE, multiraftd: GROUP_ID_NOT_FOUND}

- reason: >-
    A consumer group that never had members is deleted with its last offset. Kafka keeps it until its
    next periodic cleanup.
  cases:
    - {request: OffsetDelete, versions: "0", field: ErrorCode, kafka: NONE, multiraftd: GROUP_ID_NOT_FOUND, when: "Group:simple "}
    - {request: DeleteGroups, versions: 0+, field: "Groups[simple].ErrorCode", kafka: NONE, multiraftd: GROUP_ID_NOT_FOUND}
    - {request: DescribeGroups, versions: 6+, field: "Groups[simple].ErrorCode", kafka: NONE, multiraftd: GROUP_ID_NOT_FOUND}
    - {request: ListGroups, versions: 0+, field: "Groups[simple]", kafka: present, multiraftd: absent}
    - {request: DescribeGroups, versions: 0-5, field: "Groups[simple].State", kafka: Empty, multiraftd: Dead, intermittent: true}

- reason: A commit in which every offset is invalid does not create its consumer group. Kafka creates an empty one.
  cases:
    - {request: ListGroups, versions: 0+, field: "Groups[consumer]", kafka: present, multiraftd: absent, intermittent: true}

- reason: >-
    Before version 9, a restarted static leader gets an empty leader ID, and Kafka sends its previous
    member ID. Both keep the member from computing a new assignment.
  cases:
    - {request: JoinGroup, versions: 5-8, field: LeaderID, kafka: "member#*", multiraftd: '""', when: restart of a static member}

- reason: >-
    The members of a classic group keep their last assignment until a rebalance completes. Kafka clears
    it if one rebalance interrupts another.
  cases:
    - {request: DescribeGroups, versions: 0+, field: "Groups[classic].Members[*].MemberAssignment", kafka: '""', multiraftd: '"\x00*'}

- reason: >-
    A KIP-848 group is described like a classic group, so that lag monitors which send only this
    request can see it. Kafka reports it as `Dead` or as not found.
  cases:
    - {request: DescribeGroups, versions: 6+, field: "Groups[consumer | classic].ErrorCode", kafka: GROUP_ID_NOT_FOUND, multiraftd: NONE}
    - {request: DescribeGroups, versions: 0-5, field: "Groups[consumer].State", kafka: Dead, multiraftd: Stable | Reconciling | Empty}
    - {request: DescribeGroups, versions: 0-5, field: "Groups[consumer].ProtocolType", kafka: '""', multiraftd: consumer}
    - {request: DescribeGroups, versions: 0-5, field: "Groups[consumer].Protocol", kafka: '""', multiraftd: uniform | range}
    - {request: DescribeGroups, versions: 0-5, field: "Groups[consumer].Members[*]", kafka: absent, multiraftd: present}

- reason: >-
    In a KIP-848 group, a member's epoch rises whenever its own assignment changes, and a member whose
    assignment stays the same does not take part in a rebalance. Kafka moves every member to each new
    group epoch, after the member has released its revoked partitions.
  cases:
    - {request: ConsumerGroupHeartbeat, versions: 0+, field: MemberEpoch, kafka: above request, multiraftd: as request, when: "MemberEpoch:positive"}
    - {request: ConsumerGroupHeartbeat, versions: 0+, field: MemberEpoch, kafka: as request, multiraftd: above request, when: "MemberEpoch:positive"}
    - {request: ConsumerGroupDescribe, versions: 0+, field: "Groups[consumer].Members[*].MemberEpoch", kafka: as group epoch, multiraftd: below group epoch}
    - {request: ConsumerGroupDescribe, versions: 0+, field: "Groups[consumer].Members[*].MemberEpoch", kafka: below group epoch, multiraftd: as group epoch}
    - {request: ConsumerGroupDescribe, versions: 0+, field: "Groups[consumer | classic].State", kafka: Reconciling, multiraftd: Stable}
    - {request: ListGroups, versions: 4+, field: "Groups[consumer | classic].GroupState", kafka: Reconciling, multiraftd: Stable}
    - {request: Heartbeat, versions: "4", field: ErrorCode, kafka: REBALANCE_IN_PROGRESS, multiraftd: NONE, when: 'to coordinator \{Group:classic Generation:positive MemberID:member#2 '}

- reason: >-
    The target assignment of a KIP-848 group changes as soon as a member leaves or a topic changes, so
    the state is never `Assigning`. Kafka computes it during a later heartbeat.
  cases:
    - {request: ConsumerGroupDescribe, versions: 0+, field: "Groups[consumer].State", kafka: Assigning | Stable, multiraftd: Reconciling}
    - {request: ConsumerGroupDescribe, versions: 0+, field: "Groups[consumer].AssignmentEpoch", kafka: below group epoch, multiraftd: as group epoch}
    - {request: ConsumerGroupDescribe, versions: 0+, field: "Groups[consumer].State", kafka: Assigning, multiraftd: Stable, intermittent: true}
    - {request: ConsumerGroupDescribe, versions: 0+, field: "Groups[consumer].Members[*].TargetAssignment.TopicPartitions[*]", kafka: absent, multiraftd: present}
    - {request: ConsumerGroupDescribe, versions: 0+, field: "Groups[consumer].Members[*].TargetAssignment.TopicPartitions[a].Partitions", kafka: 2 partitions | 3 partitions, multiraftd: 4 partitions | 6 partitions}
    - {request: ListGroups, versions: 4+, field: "Groups[consumer].GroupState", kafka: Assigning | Stable, multiraftd: Reconciling}
    - {request: ConsumerGroupHeartbeat, versions: 0+, field: "Assignment.Topics[a#* | b#*]", kafka: absent, multiraftd: present, when: 'MemberEpoch:positive.*SubscribedTopicNames:\[[ab]'}

- reason: >-
    A KIP-848 member that joins again gets its previous assignment, and any change with its next
    heartbeat. A heartbeat with an old epoch also gets the assignment again. A static member may join
    again with its current member ID, which Kafka rejects.
  cases:
    - {request: ConsumerGroupHeartbeat, versions: 0+, field: Assignment, kafka: "null", multiraftd: present, when: previous epoch}
    - {request: ConsumerGroupHeartbeat, versions: 0+, field: "Assignment.Topics[*]", kafka: present, multiraftd: absent, when: rejoin}
    - {request: ConsumerGroupHeartbeat, versions: 0+, field: "Assignment.Topics[*]", kafka: absent, multiraftd: present, when: rejoin, intermittent: true}
    - {request: ConsumerGroupHeartbeat, versions: 0+, field: "Assignment.Topics[*].Partitions", kafka: 2 partitions | 3 partitions, multiraftd: 4 partitions | 6 partitions, when: rejoin}
    - {request: ConsumerGroupHeartbeat, versions: 0+, field: ErrorCode, kafka: UNRELEASED_INSTANCE_ID, multiraftd: NONE, when: "rejoin.*InstanceID:instance"}

- reason: >-
    A member of an unknown consumer group gets `UNKNOWN_MEMBER_ID`, so that it joins again after a
    restore. Kafka returns `GROUP_ID_NOT_FOUND`, which is fatal in the Java client.
  cases:
    - {request: ConsumerGroupHeartbeat, versions: 0+, field: ErrorCode, kafka: GROUP_ID_NOT_FOUND, multiraftd: UNKNOWN_MEMBER_ID, when: unknown group}

- reason: >-
    A member that commits offsets for an unknown consumer group gets `ILLEGAL_GENERATION` in every
    version, so that a classic consumer joins again. From version 9, Kafka returns `GROUP_ID_NOT_FOUND`.
  cases:
    - {request: OffsetCommit, versions: 9+, field: "Topics[*].Partitions[*].ErrorCode", kafka: GROUP_ID_NOT_FOUND, multiraftd: ILLEGAL_GENERATION}

- reason: >-
    A KIP-848 member cannot commit an offset for a partition that is assigned to another member. That
    partition fails with `STALE_MEMBER_EPOCH`, and the other offsets are stored. Kafka stores all of
    them, which can move the other member's offset backwards.
  cases:
    - {request: OffsetCommit, versions: 9+, field: "Topics[*].Partitions[*].ErrorCode", kafka: NONE, multiraftd: STALE_MEMBER_EPOCH, when: "Group:consumer Generation:positive"}

- reason: >-
    A KIP-848 member may commit offsets with versions below 9, and may fetch them with an older epoch or
    an empty member ID.
  cases:
    - {request: OffsetCommit, versions: 2-8, field: "Topics[*].Partitions[*].ErrorCode", kafka: UNSUPPORTED_VERSION, multiraftd: NONE | STALE_MEMBER_EPOCH, when: "Group:consumer "}
    - {request: OffsetFetch, versions: 9+, field: "Groups[consumer].ErrorCode", kafka: STALE_MEMBER_EPOCH, multiraftd: NONE, when: 'generation (-1|0)'}
    - {request: OffsetFetch, versions: 9+, field: "Groups[consumer].ErrorCode", kafka: UNKNOWN_MEMBER_ID, multiraftd: NONE, when: 'MemberID:"" '}

- reason: A producer's coordinator epoch is 0 while it has an open transaction, and -1 otherwise.
  cases:
    - {request: DescribeProducers, versions: "0", field: "Topics[*].Partitions[*].ActiveProducers[*].CoordinatorEpoch", kafka: "-1", multiraftd: "0"}

- reason: A producer's last timestamp is the time at which its last batch was appended, not a timestamp of its records.
  cases:
    - {request: DescribeProducers, versions: "0", field: "Topics[*].Partitions[*].ActiveProducers[*].LastTimestamp", kafka: "17*", multiraftd: now}

- reason: >-
    An ACL is rejected if it could never match: if its resource is a delegation token
    or a user, if its principal is not a user, if its operation does not apply to the resource, if no
    topic can have its name, or if its host is a host name.
  cases:
    - {request: CreateACLs, versions: 1+, field: "Results[*].ErrorCode", kafka: NONE, multiraftd: INVALID_REQUEST, when: 'ResourceName:bad name |Host:host\.example '}
    - {request: CreateACLs, versions: 1+, field: "Results[*].ErrorCode", kafka: NONE, multiraftd: INVALID_REQUEST,
       when: "Principal:Group:|ResourceType:GROUP .*Operation:WRITE|ResourceType:TOPIC .*Operation:CLUSTER_ACTION"}
    - {request: CreateACLs, versions: 1+, field: "Results[*].ErrorCode", kafka: NONE, multiraftd: INVALID_REQUEST, when: "ResourceType:(DELEGATION_TOKEN|USER) |ResourceType:TRANSACTIONAL_ID .*Operation:READ"}

- reason: >-
    The fetch that exceeds `consumer_byte_rate` gets its records with the throttle time, and later ones get none.
    Kafka omits the topics from both.
  cases:
    - {request: Fetch, versions: 4+, field: "Topics[*]", kafka: absent, multiraftd: present, when: with consumer_byte_rate}

- reason: "`controller_mutation_rate` does not apply to a request that only validates."
  cases:
    - {request: CreateTopics, versions: 6+, field: "Topics[*].ErrorCode", kafka: THROTTLING_QUOTA_EXCEEDED, multiraftd: NONE, when: "ValidateOnly:true"}
    - {request: CreateTopics, versions: 6+, field: ThrottleMillis, kafka: a delay, multiraftd: "0", when: "ValidateOnly:true"}

- reason: IP addresses have no quotas.
  cases:
    - {request: AlterClientQuotas, versions: 0+, field: "Entries[*].ErrorCode", kafka: NONE, multiraftd: INVALID_REQUEST, when: "Type:ip "}

- reason: >-
    SCRAM sends a challenge to an unknown user too, and fails at the next message, so that a client
    cannot find out which users exist. Kafka fails at the first message.
  cases:
    - {request: SASLAuthenticate, versions: 0+, field: ErrorCode, kafka: SASL_AUTHENTICATION_FAILED, multiraftd: NONE, when: "n,,n=missing,"}

- reason: An entity that names the entity type `user` twice is rejected. Kafka accepts it.
  cases:
    - {request: AlterClientQuotas, versions: 0+, field: "Entries[user alice user alice | user bob user bob]", kafka: absent, multiraftd: present}
    - {request: AlterClientQuotas, versions: 0+, field: "Entries[user alice | user bob]", kafka: present, multiraftd: absent, when: 'Name:\w+\} \{Type:user', whole: true}

- reason: One request may change both SCRAM mechanisms of a user. Kafka returns `DUPLICATE_RESOURCE`.
  cases:
    - {request: AlterUserSCRAMCredentials, versions: "0", field: "Results[*].ErrorCode", kafka: DUPLICATE_RESOURCE, multiraftd: NONE | RESOURCE_NOT_FOUND | UNACCEPTABLE_CREDENTIAL, when: "Mechanism:1.*Mechanism:2|Mechanism:2.*Mechanism:1"}

- reason: Without a handshake, the client gets `ILLEGAL_SASL_STATE` before the connection closes. Kafka sends no response.
  cases:
    - {request: SASLAuthenticate, versions: 0+, field: (outcome), kafka: connection closed, multiraftd: response, when: no handshake}

- reason: >-
    Share groups have more settings, for the retry backoff and for pausing, and wider ranges. No broker setting
    changes their defaults, and a default is not listed as a synonym.
  cases:
    - {request: DescribeConfigs, versions: 1+, field: "Resources[GROUP_CONFIG *].Configs[share.retry.backoff.*]", kafka: absent, multiraftd: present}
    - {request: DescribeConfigs, versions: 1+, field: "Resources[GROUP_CONFIG *].Configs[share.delivery.paused]", kafka: absent, multiraftd: present}
    - {request: DescribeConfigs, versions: 1+, field: "Resources[GROUP_CONFIG *].Configs[*].ConfigSynonyms[*]", kafka: present, multiraftd: absent}
    - {request: DescribeConfigs, versions: 1+, field: "Resources[GROUP_CONFIG *].Configs[share.assign*].Value", kafka: 0 | false, multiraftd: 1000 | true}
    - {request: IncrementalAlterConfigs, versions: "1", field: "Resources[GROUP_CONFIG share].ErrorCode", kafka: INVALID_CONFIG, multiraftd: NONE, when: 'Name:share.*Value:(1|1000)\}'}

- reason: >-
    A share consumer that uses the ID of a consumer group gets `INCONSISTENT_GROUP_PROTOCOL`. Kafka
    returns `GROUP_ID_NOT_FOUND`, which franz-go retries.
  cases:
    - {request: ShareGroupHeartbeat, versions: "1", field: ErrorCode, kafka: GROUP_ID_NOT_FOUND, multiraftd: INCONSISTENT_GROUP_PROTOCOL, when: name of a consumer group}

- reason: >-
    `MaxRecords` is a strict limit, and a batch is cut to its acquired records. Kafka sends whole
    batches, and by default also acquires them whole.
  cases:
    - {request: ShareFetch, versions: 1+, field: "Topics[*].Partitions[0].AcquiredRecords[0].LastOffset", kafka: "4", multiraftd: "3", when: "MaxRecords:1 "}
    - {request: ShareFetch, versions: 1+, field: "Topics[*].Partitions[0].Records[0].Records[1 | 2]", kafka: present, multiraftd: absent, when: part of a batch}
    - {request: ShareFetch, versions: 1+, field: "Topics[*].Partitions[0].Records[0].LastOffsetDelta", kafka: 1 | 2, multiraftd: "0", when: part of a batch}
    - {request: ShareFetch, versions: 1+, field: "Topics[*].Partitions[0].Records[0].MaxTimestamp", kafka: "17*3 | 17*5", multiraftd: "17*1 | 17*4", when: part of a batch}

- reason: >-
    The first response of a share session omits partitions that have nothing to report. An unknown topic
    ID fails only its partitions, whereas Kafka fails the request with `UNKNOWN_SERVER_ERROR`.
  cases:
    - {request: ShareFetch, versions: 1+, field: "Topics[*]", kafka: present, multiraftd: absent, when: all locked}
    - {request: ShareFetch, versions: 1+, field: ErrorCode, kafka: UNKNOWN_SERVER_ERROR, multiraftd: NONE, when: unknown topic}

- reason: Acknowledging an offset that was never delivered returns `INVALID_RECORD_STATE` instead of `INVALID_REQUEST`.
  cases:
    - {request: ShareAcknowledge, versions: 1+, field: "Topics[*].Partitions[0].ErrorCode", kafka: INVALID_REQUEST, multiraftd: INVALID_RECORD_STATE, when: never delivered}

- reason: >-
    A start offset that was set beyond the log becomes the end of the log. The leader epoch is always the
    current one, whereas Kafka reports 0 after a reset.
  cases:
    - {request: DescribeShareGroupOffsets, versions: 0+, field: "Groups[share].Topics[a].Partitions[0].StartOffset", kafka: "50", multiraftd: "3", when: beyond the log}
    - {request: DescribeShareGroupOffsets, versions: 0+, field: "Groups[share].Topics[a].Partitions[0].LeaderEpoch", kafka: "0", multiraftd: current, when: reset|beyond the log}
