package raftcore

import "fmt"

// Version is the cluster version: one number that determines which features all nodes may use. The
// metadata Raft group replicates it (metadata.State.Version). It never decreases, and is raised
// only to a version that every node supports.
//
// Raft entries carry the version to the other Raft groups. Once a Raft group has applied an entry
// of some version, all of its replicas behave as that version specifies.
type Version uint32

// Cluster versions. Each release adds at most one version.
const (
	// Version2 stands for the builds from before cluster versions were introduced. Those builds
	// mark their data directories as storage format 1.
	Version2  Version = 2
	Version3  Version = 3
	Version4  Version = 4
	Version5  Version = 5
	Version6  Version = 6
	Version7  Version = 7
	Version8  Version = 8
	Version9  Version = 9
	Version10 Version = 10
	Version11 Version = 11
	Version12 Version = 12

	// OldestRunningVersion is the version of the previous release, and the lowest at which a node
	// runs. A node raises an older data directory to this version when it opens it. Only state machines
	// and decoders check for the features up to this version, because they also read older data.
	OldestRunningVersion = Version11
	// LatestSupportedVersion is the latest version that this build supports.
	LatestSupportedVersion = Version12
)

// Feature is a change to a log, a state machine, a stored value or a message that an earlier build
// would misread. Its value is the cluster version that introduced it. Code checks for a feature
// with Version.Has instead of comparing version numbers.
type Feature Version

// The features, by cluster version. Assign a new feature to the newest cluster version that is not
// yet released. Delete a feature once nothing checks for it.
const (
	// FeatureStoredClusterVersion stores the cluster version in log entries, state machines and the
	// data directory.
	FeatureStoredClusterVersion = Feature(Version3)
	// FeatureProducerExpiry lets the partition leader decide when producer state expires.
	FeatureProducerExpiry = Feature(Version3)
	// FeatureAlterReplicationFactor allows changing the replication factor of a topic.
	FeatureAlterReplicationFactor = Feature(Version3)

	// FeatureKafkaListener stores each node's Kafka addresses in the cluster metadata. A metadata
	// leader on an earlier build would drop them.
	FeatureKafkaListener = Feature(Version4)
	// FeatureCompression stores compressed batches, which an earlier build would send to readers
	// that cannot decompress them.
	FeatureCompression = Feature(Version4)
	// FeatureTopicSettings stores Kafka topic settings in the cluster metadata. An earlier build
	// would drop the settings when it changed a topic's retention.
	FeatureTopicSettings = Feature(Version4)
	// FeatureTimeIndex adds an index from record timestamps to offsets.
	FeatureTimeIndex = Feature(Version4)
	// FeatureDeleteRecords allows deleting all records before a given offset, like Kafka's
	// DeleteRecords.
	FeatureDeleteRecords = Feature(Version4)
	// FeatureAddPartitions allows adding partitions to a topic.
	FeatureAddPartitions = Feature(Version4)
	// FeatureNonzeroFirstOffset lets a new partition start at an offset other than 0.
	FeatureNonzeroFirstOffset = Feature(Version4)
	// FeatureGroupCoordinators adds the consumer group coordinators.
	FeatureGroupCoordinators = Feature(Version4)
	// FeatureReplaceCorruptReplica lets the cluster controller replace a corrupt replica with a new
	// one.
	FeatureReplaceCorruptReplica = Feature(Version4)
	// FeatureJournal stores Raft log entries in the node's journal, a set of append-only files.
	FeatureJournal = Feature(Version4)

	// FeatureAccessControl adds users and ACLs.
	FeatureAccessControl = Feature(Version5)

	// FeatureUndeleteTopic keeps the data of a deleted topic for a while, so that the deletion can
	// be undone.
	FeatureUndeleteTopic = Feature(Version6)
	// FeatureMinorityRecovery allows recovering a cluster from a minority of its nodes.
	FeatureMinorityRecovery = Feature(Version6)

	// FeatureJournalFollowerDataLast changes the layout of a write to the journal (the node's
	// append-only log files). Entries that the node stores as a follower are rarely read ("cold").
	// Their data moves to the end of the write, instead of being sorted by storage key with the
	// other data.
	FeatureJournalFollowerDataLast = Feature(Version7)

	// FeaturePerClusterProducerIDs derives the first producer ID from the cluster's random ID, so
	// that different clusters use different ranges of producer IDs.
	FeaturePerClusterProducerIDs = Feature(Version8)
	// FeatureColonInPrincipal allows ACLs and quotas for user names that contain a colon.
	FeatureColonInPrincipal = Feature(Version8)
	// FeatureAutoCreateBlocklist lets the cluster metadata list topic names that must not be
	// auto-created.
	FeatureAutoCreateBlocklist = Feature(Version8)
	// FeatureNonzeroFirstSequence lets a partition that has no state for a producer accept a first
	// batch with a sequence number other than 0. The batch must be marked as the producer's oldest
	// unacknowledged batch (see partition.AppendOptions).
	FeatureNonzeroFirstSequence = Feature(Version8)
	// FeatureExtendedTopicSettings allows the Kafka topic settings and values that an earlier build
	// would reject or ignore, such as compression.type and the timestamp settings.
	FeatureExtendedTopicSettings = Feature(Version8)
	// FeatureLogAppendTime lets a partition store batches of the timestamp type LogAppendTime. An
	// earlier build would reject such batches.
	FeatureLogAppendTime = Feature(Version8)
	// FeatureACLHostRanges allows ACLs that apply to a CIDR range of client addresses.
	FeatureACLHostRanges = Feature(Version8)
	// FeatureRequiredAuthentication stores the setting that rejects unauthenticated clients.
	FeatureRequiredAuthentication = Feature(Version8)
	// FeatureCompaction adds log compaction by key. Offsets may then have gaps, and Raft entries
	// that hold compacted records stay on disk after the Raft log is truncated.
	FeatureCompaction = Feature(Version8)
	// FeatureTransactions adds Kafka transactions: transactional IDs, transactional batches, and
	// commit and abort markers.
	FeatureTransactions = Feature(Version8)
	// FeatureRebalancing adds automatic replica moves that balance the nodes and spread replicas
	// over racks. It also adds pinned partitions, which an operator has placed and which those
	// moves skip.
	FeatureRebalancing = Feature(Version8)

	// FeatureFullRemovalCheck makes the metadata state machine reject the removal of a node that a
	// coordinator, or the unfinished move of a deleted topic, still needs. An earlier build would
	// remove the node.
	FeatureFullRemovalCheck = Feature(Version9)
	// FeatureReplicaAssignment lets a client choose the nodes of new partitions. An earlier build
	// would place the partitions on other nodes.
	FeatureReplicaAssignment = Feature(Version9)
	// FeatureCommandEnvelope stores a partition's commands in a typed envelope (see
	// partition.Command). An earlier build would reject them as invalid record batches.
	FeatureCommandEnvelope = Feature(Version9)
	// FeatureMirror adds read-only topics that follow another cluster, the command that skips offsets,
	// and copied offset commits.
	FeatureMirror = Feature(Version9)
	// FeatureShareGroups adds share groups to the metadata, and their delivery state to partitions.
	FeatureShareGroups = Feature(Version9)

	// FeatureSpaceAccounting stores a summary of each journal segment, and the deletions that are not
	// yet counted against the summaries. An earlier build would let them go stale.
	FeatureSpaceAccounting = Feature(Version10)
	// FeatureSealedFiles moves old log entries and offset index rows into sorted, immutable files. An
	// earlier build would not find them. It relies on FeatureSpaceAccounting, and starts with it.
	FeatureSealedFiles = FeatureSpaceAccounting
	// FeatureResumableSnapshots lets a replica keep a partly received snapshot across leader changes
	// and restarts. An earlier build expects every transfer to contain the whole snapshot.
	FeatureResumableSnapshots = Feature(Version10)
	// FeatureMirrorRepair stores a mirror's selection, the causes of its gaps and its retention hold.
	// It also lets faults be resolved and copied offsets be deleted, and reserves the name of a
	// deleted following topic. An earlier build would do none of that.
	FeatureMirrorRepair = Feature(Version10)
	// FeatureSubjectACLs allows ACLs on the subjects of the schema registry. An earlier build rejects
	// that resource type.
	FeatureSubjectACLs = Feature(Version10)
	// FeatureFiveCoordinatorReplicas gives the coordinators five replicas while a topic has more than
	// three. The controller of an earlier build would remove the additional replicas.
	FeatureFiveCoordinatorReplicas = Feature(Version10)
	// FeatureClusterDefaults stores cluster-wide defaults, and with each topic the retention defaults
	// under which it was created. An earlier build would ignore both.
	FeatureClusterDefaults = Feature(Version10)
	// FeatureTieredStorage moves a partition's old records to a bucket. An earlier build would not
	// find them.
	FeatureTieredStorage = Feature(Version10)

	// FeatureDemotion stores which nodes should lead no Raft group. An earlier build would keep
	// giving them leaderships.
	FeatureDemotion = Feature(Version11)
	// FeatureMemoryLimits stores each node's memory, and limits the replicas by it. An earlier build
	// would create the partitions.
	FeatureMemoryLimits = Feature(Version11)
	// FeatureIdleExpiry expires unused queues, blocked topic names and ended transactions without new
	// writes, purges empty deleted topics first, and adds the defaults for the expiry of producers and
	// transactional IDs. An earlier build would keep other state.
	FeatureIdleExpiry = Feature(Version11)
	// FeatureClientQuotas adds quotas by client ID, on request time and on partition changes. An
	// earlier build would drop them.
	FeatureClientQuotas = Feature(Version11)
	// FeatureTopicSpreading places and moves replicas so that each topic is even. An earlier build
	// would place new partitions on other nodes.
	FeatureTopicSpreading = Feature(Version11)
	// FeatureGroupPrincipals adds ACLs for groups, and groups to users. An earlier build would ignore a
	// group's deny ACL.
	FeatureGroupPrincipals = Feature(Version11)
	// FeatureDistinguishedNames matches a certificate by its distinguished name too. An earlier build
	// would ignore those ACLs.
	FeatureDistinguishedNames = Feature(Version11)
	// FeatureSegmentReuse keeps deleted journal segments as spare files. An earlier build would refuse a
	// directory that has one.
	FeatureSegmentReuse = Feature(Version11)
	// FeatureOffsetsTopic adds the topic __consumer_offsets that the nodes write. An earlier build would
	// not create it.
	FeatureOffsetsTopic = Feature(Version11)

	// FeatureCompleteCopies lets a restore or a mirror keep the append times and end offsets of its records.
	// An earlier build would store the time of the copy.
	FeatureCompleteCopies = Feature(Version12)
	// FeatureStrictACLs changes what ACLs mean, so that no client gains by leaving something out, and adds
	// the state in which ACLs are prepared. Nodes of an earlier build would decide the same request differently.
	FeatureStrictACLs = Feature(Version12)
	// FeatureSaltedFrames mixes a secret into the frame headers of the journal. An earlier build would take
	// the frames for corrupt.
	FeatureSaltedFrames = Feature(Version12)
	// FeatureRequestedTruncation marks the truncations that a client has requested, so that every replica can
	// apply file.delete.delay.ms to them. An earlier build would reject the command.
	FeatureRequestedTruncation = Feature(Version12)
	// FeatureConsoleSessions stores the key of the console's sessions and the sign-outs in the metadata.
	FeatureConsoleSessions = Feature(Version12)
	// FeatureTopicUse stores the last producers and consumers of each topic in the metadata.
	FeatureTopicUse = Feature(Version12)
	// FeatureFollowingDefaults makes the replication factor of topics rise when nodes join, and their
	// inherited retention when a default is raised. An earlier build would leave the topics unchanged.
	FeatureFollowingDefaults = Feature(Version12)
	// FeatureAddedPartitionStart records which partitions were added after a consumer group began to read.
	FeatureAddedPartitionStart = Feature(Version12)
	// FeatureRunningReset resets the offsets of a consumer group that has members. An earlier build would
	// reject the command.
	FeatureRunningReset = Feature(Version12)
	// FeatureOffsetLifetime stores a commit's own retention, and the uptime of each coordinator.
	FeatureOffsetLifetime = Feature(Version12)
	// FeatureQueueDefaults stores the safe defaults in a new queue. An earlier build would refuse to repeat
	// the request that created it.
	FeatureQueueDefaults = Feature(Version12)
	// FeatureExpiredJobs stores how many unfinished jobs retention has deleted from a queue. An earlier build
	// would reject that state.
	FeatureExpiredJobs = Feature(Version12)
	// FeatureOptionalDemotion adds the default auto.demotion.enable. An earlier build would ignore it.
	FeatureOptionalDemotion = Feature(Version12)
	// FeatureNodeLimits places no more replicas on a node than its own memory allows. An earlier build would
	// place and refuse other partitions.
	FeatureNodeLimits = Feature(Version12)
	// FeatureSpilledRanges keeps most of a queue's unfinished and dead ranges only in the store. An earlier
	// build would take them for finished.
	FeatureSpilledRanges = Feature(Version12)
	// FeatureTermQueries lets a quiesced leader confirm its leadership without waking its Raft group. An
	// earlier build would not respond to the query.
	FeatureTermQueries = Feature(Version12)
)

// Version returns the cluster version that introduced f.
func (f Feature) Version() Version { return Version(f) }

// Has reports whether f may be used at version v.
func (v Version) Has(f Feature) bool { return v >= f.Version() }

// NewerVersionError means that data was written under a cluster version that this build does not
// support. A replica must not skip such data, because it would diverge from the replicas that can
// apply the data.
type NewerVersionError struct {
	Operation       string
	RequiredVersion Version
}

func (e *NewerVersionError) Error() string {
	return fmt.Sprintf(
		"%s requires cluster version %d, but this build supports versions up to %d: a later build is needed",
		e.Operation, e.RequiredVersion, LatestSupportedVersion)
}
