package metadata

import (
	"cmp"

	"github.com/multiraftd/multiraftd/internal/lineage"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Apply enforces these limits, so they are part of the state machine and must be the same on all
// replicas.
const (
	TopicNameBytesMax        = 249 // same as Kafka
	PartitionsMax            = 1000
	ReplicasMax              = 7
	RequestIDBytes           = 16
	ProducerIDsPerCommandMax = 1_000_000 // producer IDs allocated by one command
	NodesMax                 = 1000
	// RemovedNodeHistoryMax is how many removed nodes the cluster keeps a record of.
	RemovedNodeHistoryMax = 10_000
	MetadataVotersMax     = 5       // voters of the metadata Raft group
	ClusterPartitionsMax  = 100_000 // total partitions of all topics that are not deleted
	NodeFieldBytesMax     = 512     // size of an address, rack or data directory ID
	SettingsMax           = 64      // Kafka settings per topic
	SettingBytesMax       = 1024    // size of one setting's name and value
	// FirstOffsetMax limits a partition's first offset, so that later offsets cannot overflow.
	FirstOffsetMax       = 1 << 60
	DeletedTopicsMax     = 1000   // topics retained for undelete; the oldest are purged first
	DeletedPartitionsMax = 10_000 // partitions of all topics that can be undeleted
	UsersMax             = 10_000
	RulesMax             = 20_000
	ClientQuotasMax      = 10_000 // not counting the byte rates of users
	UserNameBytesMax     = 128

	// AutoCreateBlocksMax limits the list of topic names that must not be auto-created. If the list
	// overflows, no topic at all is auto-created.
	AutoCreateBlocksMax           = 10_000
	AutoCreateBlocksPerCommandMax = 1000
	AutoCreateBlockReasonBytesMax = 256

	ShareGroupsMax         = 10_000
	ShareGroupNameBytesMax = 1024 // same as for consumer groups
	ShareGroupTopicsMax    = 1000
	ShareSubscriptionsMax  = 100_000 // topics of all share groups together
	ShareStartOffsetsMax   = 200_000 // partitions of all share groups whose latest reset named an offset
	ReceiptKeyBytes        = 16
	sharePurgedTopicsMax   = 8 // names in ShareGroup.purged_topics
)

// ValidateTopic checks a topic's name, partition count and replication factor, without regard to
// the cluster state. The error is an *InvalidError.
func ValidateTopic(name string, partitions, replicas uint32) error {
	if err := ValidateTopicName(name); err != nil {
		return err
	}
	if partitions < 1 || partitions > PartitionsMax {
		return invalidFieldErrorf("partitions", "the partition count is %d, but must be 1 to %d",
			partitions, PartitionsMax)
	}
	if replicas < 1 || replicas > ReplicasMax {
		return invalidFieldErrorf("replicas", "the replication factor is %d, but must be 1 to %d",
			replicas, ReplicasMax)
	}
	return nil
}

// ValidateTopicName checks a topic name against Kafka's rules. The error is an *InvalidError.
func ValidateTopicName(name string) error {
	if name == "" || len(name) > TopicNameBytesMax {
		return invalidFieldErrorf("name", "the topic name has %d characters, but must have 1 to %d",
			len(name), TopicNameBytesMax)
	}
	if name == "." || name == ".." {
		return invalidFieldErrorf("name", "%q is not allowed as a topic name", name)
	}

	for _, c := range []byte(name) {
		letter := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9'
		if !letter && c != '.' && c != '_' && c != '-' {
			return invalidFieldErrorf("name", "the topic name %q contains a character other than a-z A-Z 0-9 . _ -",
				name)
		}
	}

	return nil
}

func validateTopicConfig(c *metav1.TopicConfig, entryVersion raftcore.Version) error {
	if c.GetRetentionMs() < 0 {
		return invalidFieldErrorf("retention_ms", "the retention time is %d ms, but must not be negative",
			c.GetRetentionMs())
	}
	if c.GetRetentionBytes() < 0 {
		return invalidFieldErrorf("retention_bytes", "the retention size is %d bytes, but must not be negative",
			c.GetRetentionBytes())
	}
	return cmp.Or(validateSettings(c), validateCleanupPolicy(c, entryVersion))
}

// ValidateNode returns an error for the first field of a node registration that is missing or out
// of range.
func ValidateNode(n *metav1.Node) error {
	switch {
	case n.GetNodeId() == 0:
		return invalidFieldErrorf("node_id", "a node cannot register with ID 0")
	case n.GetStartNumber() == 0:
		return invalidFieldErrorf("start_number",
			"cannot register the node: it reports that it has been started 0 times, but the count must be at least 1")
	}
	return ValidateNodeFields(n)
}

// ValidateBootIDs checks the format of the boot IDs in a node registration. A node generates a
// random boot ID on each start.
func ValidateBootIDs(n *metav1.Node, earlierBootIDs [][]byte) error {
	if len(n.GetBootId()) != 0 && len(n.GetBootId()) != lineage.IDBytes {
		return invalidFieldErrorf("boot_id",
			"the random ID that the node generated at startup is %d bytes long, but must be %d bytes",
			len(n.GetBootId()), lineage.IDBytes)
	}

	if !nodeBootHistory(n, earlierBootIDs).Valid() {
		return invalidFieldErrorf("earlier_boot_ids",
			"cannot register the node: its restart history is invalid (expected at most %d IDs of %d bytes each)",
			lineage.EarlierMax, lineage.IDBytes)
	}
	return nil
}

// ValidateNodeFields checks the fields that a node has before it is assigned an ID: its data
// directory ID (StoreId), addresses and rack.
func ValidateNodeFields(n *metav1.Node) error {
	if n.GetStoreId() == "" {
		return invalidFieldErrorf("store_id", "a node cannot register with an empty data directory ID")
	}

	for _, f := range []struct{ name, value string }{
		{"store_id", n.GetStoreId()},
		{"client_addr", n.GetClientAddr()},
		{"peer_addr", n.GetPeerAddr()},
		{"rack", n.GetRack()},
		{"remote_storage", n.GetRemoteStorage()},
	} {
		if len(f.value) > NodeFieldBytesMax {
			return invalidFieldErrorf(f.name,
				"cannot register the node: the value is %d bytes long, but the limit is %d bytes",
				len(f.value), NodeFieldBytesMax)
		}
	}

	return nil
}
