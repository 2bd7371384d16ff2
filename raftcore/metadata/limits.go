package metadata

import (
	"github.com/multiraftd/multiraftd/proto/lineage"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

// Limits. They are checked at apply and part of the state machine: all replicas must have the same.
const (
	TopicNameBytesMax = 249 // as Kafka's
	PartitionsMax     = 1000
	ReplicasMax       = 7
	RequestIDBytes    = 16
	ProducersMax      = 1_000_000 // given out by one command
	NodesMax          = 1000
	NodesRemovedMax   = 10_000  // whose stores are remembered; ids are for ever
	MetadataVotersMax = 5       // of the metadata group
	GroupsMax         = 100_000 // of all topics that exist
	NodeFieldBytesMax = 512     // an address, a rack, a store id
	SettingsMax       = 64      // of Kafka's, that a topic has set
	SettingBytesMax   = 1024    // of one, with its name
	FirstOffsetMax    = 1 << 60 // of a new partition; it has room for as many records again, and more
	DeletedTopicsMax  = 1000    // that can be taken back: beyond that the oldest go
	DeletedGroupsMax  = 10_000  // of theirs
	UsersMax          = 10_000
	RulesMax          = 20_000
	UserNameBytesMax  = 128
)

// ValidateTopic checks what does not depend on the cluster's state. The error is an *InvalidError.
func ValidateTopic(name string, partitions, replicas uint32) error {
	if err := validateName(name); err != nil {
		return err
	}
	if partitions < 1 || partitions > PartitionsMax {
		return invalid("partitions", "the partition count is %d, but must be 1 to %d", partitions, PartitionsMax)
	}
	if replicas < 1 || replicas > ReplicasMax {
		return invalid("replicas", "the replication factor is %d, but must be 1 to %d", replicas, ReplicasMax)
	}
	return nil
}

func validateName(name string) error {
	if name == "" || len(name) > TopicNameBytesMax {
		return invalid("name", "the topic name has %d characters, but must have 1 to %d", len(name), TopicNameBytesMax)
	}
	if name == "." || name == ".." {
		return invalid("name", "%q is not allowed as a topic name", name)
	}
	for _, c := range []byte(name) {
		letter := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9'
		if !letter && c != '.' && c != '_' && c != '-' {
			return invalid("name", "the topic name %q contains a character other than a-z A-Z 0-9 . _ -", name)
		}
	}
	return nil
}

func validateConfig(c *metav1.TopicConfig) error {
	if c.GetRetentionMs() < 0 {
		return invalid("retention_ms", "the retention time is %d ms, but must not be negative", c.GetRetentionMs())
	}
	if c.GetRetentionBytes() < 0 {
		return invalid("retention_bytes", "the retention size is %d bytes, but must not be negative", c.GetRetentionBytes())
	}
	return validateSettings(c)
}

// ValidateNode reports the first field of a registration that is missing or out of range.
func ValidateNode(n *metav1.Node) error {
	switch {
	case n.GetNodeId() == 0:
		return invalid("node_id", "a node cannot register with ID 0")
	case n.GetStartNumber() == 0:
		return invalid("start_number", "cannot register the node: it reports that it has been started 0 times, but the count must be at least 1")
	}
	return ValidateStore(n)
}

// ValidateStarts checks the boot ids of a registration.
func ValidateStarts(n *metav1.Node, earlier [][]byte) error {
	if len(n.GetBootId()) != 0 && len(n.GetBootId()) != lineage.IDBytes {
		return invalid("boot_id", "the random ID that the node generated at startup is %d bytes long, but must be %d bytes", len(n.GetBootId()), lineage.IDBytes)
	}
	if !startOf(n, earlier).Valid() {
		return invalid("earlier_boot_ids", "cannot register the node: its restart history is invalid (expected at most %d IDs of %d bytes each)", lineage.EarlierMax, lineage.IDBytes)
	}
	return nil
}

// ValidateStore checks what a node knows of itself before it has an id.
func ValidateStore(n *metav1.Node) error {
	if n.GetStoreId() == "" {
		return invalid("store_id", "a node cannot register with an empty data directory ID")
	}
	for _, f := range []struct{ name, value string }{
		{"store_id", n.GetStoreId()}, {"client_addr", n.GetClientAddr()}, {"peer_addr", n.GetPeerAddr()}, {"rack", n.GetRack()},
	} {
		if len(f.value) > NodeFieldBytesMax {
			return invalid(f.name, "cannot register the node: the value is %d bytes long, but the limit is %d bytes", len(f.value), NodeFieldBytesMax)
		}
	}
	return nil
}
