package remoteformat

// ConsumersName is the name of the Consumers, which the metadata leader replaces.
const ConsumersName = "consumers.json"

// NoOffset stands for a partition in which a consumer group has no committed offset.
const NoOffset = -1

// Consumers has the committed offsets in the topics of the Catalog.
type Consumers struct {
	// Recovery is the cluster's recovery number. The offsets are valid only for a Catalog with the same.
	Recovery uint64    `json:"recovery"`
	Offsets  []Offsets `json:"offsets"` // sorted by consumer group
}

// Offsets has the committed offsets of one consumer group in one topic.
type Offsets struct {
	Group       string  `json:"group"`
	TopicID     uint64  `json:"topic_id"`
	ByPartition []int64 `json:"by_partition"`
}

// Encode returns the file's content.
func (c *Consumers) Encode() ([]byte, error) { return encode(c) }

// DecodeConsumers verifies the checksum.
func DecodeConsumers(data []byte) (*Consumers, error) {
	c := new(Consumers)
	return c, decode(data, c)
}
