package remoteformat

import "fmt"

// TopicPrefix returns the prefix of all files of a topic.
func TopicPrefix(topicID uint64) string { return fmt.Sprintf("%d/", topicID) }

// PartitionPrefix returns the prefix of all files of a partition.
func PartitionPrefix(topicID uint64, partition int) string {
	return fmt.Sprintf("%s%d/", TopicPrefix(topicID), partition)
}

// ObjectName follows the PartitionPrefix in the name of an object with the offsets [Start, End).
type ObjectName struct {
	Start, End       int64
	Recovery, Random uint64
}

// String pads the offsets, so that a listing is in offset order.
func (n ObjectName) String() string {
	return fmt.Sprintf("%020d-%020d-%d-%016x", n.Start, n.End, n.Recovery, n.Random)
}

// ParseObjectName returns false unless text is the result of ObjectName.String.
func ParseObjectName(text string) (n ObjectName, ok bool) {
	_, err := fmt.Sscanf(text, "%d-%d-%d-%x", &n.Start, &n.End, &n.Recovery, &n.Random)
	return n, err == nil && n.String() == text && 0 <= n.Start && n.Start < n.End
}

// IndexDirectory follows the PartitionPrefix in the name of an Index.
const IndexDirectory = "index/"

// indexNamePrefix keeps a pattern for the names of objects with records from also matching an Index.
const indexNamePrefix = IndexDirectory + "of-"

// IndexName follows the PartitionPrefix in the name of an Index. The name determines the content, so a delayed
// upload of an earlier leader does no harm.
type IndexName struct {
	// The file lists the objects with the offsets [Start, End). It lists none if they are equal.
	Start, End int64
	// LogStart is the first retained offset, or an earlier one if no object has the offsets in between.
	// The highest one among a partition's files applies.
	LogStart int64
	Recovery uint64
	// LastObject is ObjectName.Random of the last listed object, or 0. It tells the files of two clones apart.
	LastObject uint64
}

func (n IndexName) String() string {
	return fmt.Sprintf("%s%020d-%020d-%d-%d-%016x", indexNamePrefix, n.Start, n.End, n.LogStart, n.Recovery,
		n.LastObject)
}

// ParseIndexName returns false unless text is the result of IndexName.String.
func ParseIndexName(text string) (n IndexName, ok bool) {
	_, err := fmt.Sscanf(text, indexNamePrefix+"%d-%d-%d-%d-%x", &n.Start, &n.End, &n.LogStart, &n.Recovery,
		&n.LastObject)
	return n, err == nil && n.String() == text && 0 <= n.Start && n.Start <= n.End &&
		0 <= n.LogStart && n.LogStart <= n.End
}

// HighestLogStart returns the log start that applies to a partition with the given files.
func HighestLogStart(names []IndexName) (logStart int64) {
	for _, n := range names {
		logStart = max(logStart, n.LogStart)
	}
	return logStart
}
