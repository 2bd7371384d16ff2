package healthkind

// Raft groups and replicas.
const (
	CopyTooSlow            = "copy-too-slow"
	FewCoordinatorReplicas = "few-coordinator-replicas"
	FewMetadataVoters      = "few-metadata-voters"
	LowReplicationFactor   = "low-replication-factor"
	MetadataVotersMissing  = "metadata-voters-missing"
	NoLeader               = "no-leader"
	QuorumLost             = "quorum-lost"
	ReplicaCorrupt         = "replica-corrupt"
	ReplicaDiverged        = "replica-diverged"
	ReplicaFailed          = "replica-failed"
	ReplicaLagging         = "replica-lagging"
	ReplicaNeedsSnapshot   = "replica-needs-snapshot"
	ReplicasUnmovable      = "replicas-unmovable"
	TooFewReplicas         = "too-few-replicas"
	UnderReplicated        = "under-replicated"
)

// Nodes and network.
const (
	Bootstrapping          = "bootstrapping"
	LinkDown               = "link-down"
	LinkSlow               = "link-slow"
	MemoryTooLowForBatches = "memory-too-low-for-batches"
	NodeDemoted            = "node-demoted"
	NodeDown               = "node-down"
	NodeInMinority         = "node-in-minority"
	NodeSlow               = "node-slow"
	NodeUnregistered       = "node-unregistered"
	NodeUnresponsive       = "node-unresponsive"
	ReplacedNodeNotRemoved = "replaced-node-not-removed"
	ReplacementUnfinished  = "replacement-unfinished"
)

// Disks.
const (
	DiskNearlyFull     = "disk-nearly-full"
	DiskStalled        = "disk-stalled"
	ReplicasLackSpace  = "replicas-lack-space"
	SealingBacklog     = "sealing-backlog"
	SealingConversion  = "sealing-conversion"
	SealingFailing     = "sealing-failing"
	SealingPaused      = "sealing-paused"
	SnapshotLacksSpace = "snapshot-lacks-space"
)

// Tiered storage.
const (
	LocalRetentionIgnored           = "local-retention-ignored"
	RemoteObjectLost                = "remote-object-lost"
	RemoteStorageConflict           = "remote-storage-conflict"
	RemoteStorageDiffers            = "remote-storage-differs"
	RemoteStorageMaintenanceFailing = "remote-storage-maintenance-failing"
	RemoteStorageUnavailable        = "remote-storage-unavailable"
	UploadBacklog                   = "upload-backlog"
	UploadsFailing                  = "uploads-failing"
)

// Racks.
const (
	FewRacks                    = "few-racks"
	LeadersOutsidePreferredRack = "leaders-outside-preferred-rack"
	PreferredRackEmpty          = "preferred-rack-empty"
	RackFailureStopsGroups      = "rack-failure-stops-groups"
	RackFailureStopsPinned      = "rack-failure-stops-pinned"
	RackMissing                 = "rack-missing"
	RackRebuildLacksSpace       = "rack-rebuild-lacks-space"
	RacksUneven                 = "racks-uneven"
)

// Logins, ACLs and TLS.
const (
	ACLAdmitsAnonymous          = "acl-admits-anonymous"
	ACLNeverMatches             = "acl-never-matches"
	ACLsNotEnforced             = "acls-not-enforced"
	AdminsUnused                = "admins-unused"
	CertificateExpiring         = "certificate-expiring"
	IdentityProviderUnavailable = "identity-provider-unavailable"
	LoginsFailing               = "logins-failing"
	NodeUnproven                = "node-unproven"
	PlaintextAccepted           = "plaintext-accepted"
	RequestWouldBeDenied        = "request-would-be-denied"
	SigningKeySkipped           = "signing-key-skipped"
	SingleSignOnDiffers         = "single-sign-on-differs"
	SuperUsersDiffer            = "super-users-differ"
)

// Kafka clients.
const (
	AllAutoCreationBlocked       = "all-auto-creation-blocked"
	AutoCreationBlocked          = "auto-creation-blocked"
	KafkaAddressMissing          = "kafka-address-missing"
	KafkaListenerClosed          = "kafka-listener-closed"
	KafkaListenerMissing         = "kafka-listener-missing"
	KafkaListenerUnauthenticated = "kafka-listener-unauthenticated"
)

// Schemas.
const (
	FewRegistryReplicas     = "few-registry-replicas"
	InvalidRecordsRejected  = "invalid-records-rejected"
	InvalidRecordsStored    = "invalid-records-stored"
	PayloadsUnchecked       = "payloads-unchecked"
	RegistryContextsIgnored = "registry-contexts-ignored"
	RegistryInImportMode    = "registry-in-import-mode"
	RegistryReadOnly        = "registry-read-only"
	RegistryRecordsSkipped  = "registry-records-skipped"
	SchemaIDsAmbiguous      = "schema-ids-ambiguous"
	SchemaIDsReused         = "schema-ids-reused"
	SchemaIDsUnchecked      = "schema-ids-unchecked"
	SubjectMissing          = "subject-missing"
)

// Consumers and transactions.
const (
	ConsumerAbsent               = "consumer-absent"
	ConsumerBlockedByTransaction = "consumer-blocked-by-transaction"
	ConsumerGroupUnstable        = "consumer-group-unstable"
	ConsumerNotCommitting        = "consumer-not-committing"
	ConsumerNotFetching          = "consumer-not-fetching"
	ConsumerSlow                 = "consumer-slow"
	ConsumerThrottled            = "consumer-throttled"
	OffsetsTopicStale            = "offsets-topic-stale"
	TransactionOpenTooLong       = "transaction-open-too-long"
)

// Upgrades.
const (
	FinalizationHeld     = "finalization-held"
	UpgradeChangesAccess = "upgrade-changes-access"
	UpgradeInProgress    = "upgrade-in-progress"
	UpgradeNotFinalized  = "upgrade-not-finalized"
)

// Stopping a node.
const (
	MembershipChanging = "membership-changing"
	StopBreaksLink     = "stop-breaks-link"
	StopLosesQuorum    = "stop-loses-quorum"
)

// Queues.
const (
	QueueAtLimit             = "queue-at-limit"
	QueueDeadLettersFailing  = "queue-dead-letters-failing"
	QueueDeadRecordsExpiring = "queue-dead-records-expiring"
	QueueJobsExpired         = "queue-jobs-expired"
	QueueNearDeadLimit       = "queue-near-dead-limit"
	QueueNearUnfinishedLimit = "queue-near-unfinished-limit"
	QueueRecordsExpiring     = "queue-records-expiring"
	QueueRecordsLost         = "queue-records-lost"
	QueueTopicRecreated      = "queue-topic-recreated"
)

// Mirrors.
const (
	MirrorFailing             = "mirror-failing"
	MirrorFault               = "mirror-fault"
	MirrorGap                 = "mirror-gap"
	MirrorGroupInBothClusters = "mirror-group-in-both-clusters"
	MirrorOffsetsNotCopied    = "mirror-offsets-not-copied"
	MirrorOffsetsWaiting      = "mirror-offsets-waiting"
	MirrorPromotionBlocked    = "mirror-promotion-blocked"
)

// Other.
const (
	CompactionOff      = "compaction-off"
	HotPartition       = "hot-partition"
	LimitNearlyReached = "limit-nearly-reached"
	LogTimeAhead       = "log-time-ahead"
	Omitted            = "omitted"
	RestoreUnfinished  = "restore-unfinished"
)
