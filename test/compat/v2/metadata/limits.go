package metadata

import (
	"github.com/multiraftd/multiraftd/proto/lineage"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

// Apply enforces these limits, so they are part of the state machine and must be the same on all
// replicas.
const (
	TopicNameBytesMax = 249 // same as Kafka
	PartitionsMax     = 1000
	ReplicasMax       = 7
	RequestIDBytes    = 16
	ProducersMax      = 1_000_000 // producer IDs allocated by one command
	NodesMax          = 1000
	NodesRemovedMax   = 10_000  // removed nodes whose store IDs are remembered
	MetadataVotersMax = 5       // voters of the metadata group
	GroupsMax         = 100_000 // partitions of all live topics
	NodeFieldBytesMax = 512     // size of an address, rack or store ID
)

// ValidateTopic runs the checks that do not depend on the cluster state. The error is an
// *InvalidError.
func ValidateTopic(name string, partitions, replicas uint32) error {
	if err := validateTopicName(name); err != nil {
		return err
	}
	if partitions < 1 || partitions > PartitionsMax {
		return invalidFieldError("partitions", "%d, must be 1 to %d", partitions, PartitionsMax)
	}
	if replicas < 1 || replicas > ReplicasMax {
		return invalidFieldError("replicas", "%d, must be 1 to %d", replicas, ReplicasMax)
	}
	return nil
}

func validateTopicName(name string) error {
	if name == "" || len(name) > TopicNameBytesMax {
		return invalidFieldError("name", "%d characters, must be 1 to %d", len(name), TopicNameBytesMax)
	}
	if name == "." || name == ".." {
		return invalidFieldError("name", "%q is not allowed", name)
	}
	for _, c := range []byte(name) {
		letter := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9'
		if !letter && c != '.' && c != '_' && c != '-' {
			return invalidFieldError("name", "%q has a character other than a-z A-Z 0-9 . _ -", name)
		}
	}
	return nil
}

func validateTopicConfig(c *metav1.TopicConfig) error {
	if c.GetRetentionMs() < 0 {
		return invalidFieldError("retention_ms", "%d, must be at least 0", c.GetRetentionMs())
	}
	if c.GetRetentionBytes() < 0 {
		return invalidFieldError("retention_bytes", "%d, must be at least 0", c.GetRetentionBytes())
	}
	return nil
}

// ValidateNode returns an error for the first field of a node registration that is missing or out
// of range.
func ValidateNode(n *metav1.Node) error {
	switch {
	case n.GetNodeId() == 0:
		return invalidFieldError("node_id", "must not be 0")
	case n.GetStartNumber() == 0:
		return invalidFieldError("start_number", "must not be 0")
	}
	return ValidateNodeFields(n)
}

// ValidateBootIDs checks the number and length of the boot IDs in a node registration.
func ValidateBootIDs(n *metav1.Node, earlierBootIDs [][]byte) error {
	if len(n.GetBootId()) != 0 && len(n.GetBootId()) != lineage.IDBytes {
		return invalidFieldError("boot_id", "%d bytes, must be %d", len(n.GetBootId()), lineage.IDBytes)
	}
	if !bootHistoryOf(n, earlierBootIDs).Valid() {
		return invalidFieldError("earlier_boot_ids", "must be at most %d, of %d bytes each", lineage.EarlierMax, lineage.IDBytes)
	}
	return nil
}

// ValidateNodeFields checks the fields that a node has before it is assigned an ID: its store ID,
// addresses and rack.
func ValidateNodeFields(n *metav1.Node) error {
	if n.GetStoreId() == "" {
		return invalidFieldError("store_id", "must not be empty")
	}
	for _, f := range []struct{ name, value string }{
		{"store_id", n.GetStoreId()}, {"client_addr", n.GetClientAddr()}, {"peer_addr", n.GetPeerAddr()}, {"rack", n.GetRack()},
	} {
		if len(f.value) > NodeFieldBytesMax {
			return invalidFieldError(f.name, "%d bytes, must be at most %d", len(f.value), NodeFieldBytesMax)
		}
	}
	return nil
}
