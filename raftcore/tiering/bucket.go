package tiering

import (
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/internal/remoteformat"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Bucket is the part of an object store that belongs to one cluster. Its methods are safe for
// concurrent use, and each has a deadline. A failed Put or Delete may still take effect, even later.
type Bucket interface {
	// Put stores an object atomically. It does not keep data.
	Put(name string, data []byte) error
	// GetRange returns exactly length bytes. The error matches ErrObjectMissing if the object does not
	// exist, and ErrObjectCorrupt if it is too short.
	GetRange(name string, offset, length int64) ([]byte, error)
	// List calls each with the name of every object under a prefix that ends in a slash, until each
	// returns an error. The listing may be stale. each may call the other methods.
	List(prefix string, each func(name string) error) error
	// Delete succeeds if the object does not exist.
	Delete(name string) error
}

// These errors mean that the bucket works, but has lost an object's content.
var (
	ErrObjectMissing = errors.New("the object does not exist")
	ErrObjectCorrupt = errors.New("the object is corrupt")
)

// IsLost reports whether err means that an object is missing or corrupt.
func IsLost(err error) bool {
	return errors.Is(err, ErrObjectMissing) || errors.Is(err, ErrObjectCorrupt)
}

// TopicPrefix returns the prefix of all objects of a topic.
func TopicPrefix(topicID uint64) string { return remoteformat.TopicPrefix(topicID) }

// PartitionPrefix returns the prefix of all objects of a partition.
func PartitionPrefix(topicID uint64, partition int) string {
	return remoteformat.PartitionPrefix(topicID, partition)
}

// PartitionOfObject parses the PartitionPrefix of an object's name.
func PartitionOfObject(name string) (topicID uint64, partition int, ok bool) {
	_, err := fmt.Sscanf(name, "%d/%d/", &topicID, &partition)
	return topicID, partition, err == nil && partition >= 0
}

// ObjectName is the last part of an object's name. No name is used twice, so two leaders, or two
// clones of a cluster, cannot overwrite each other's objects.
type ObjectName struct {
	From, To raftcore.Offset
	Recovery uint64 // the cluster's number of disaster recoveries at the upload
	Random   uint64
}

// String pads the offsets, so that a listing is in offset order.
func (n ObjectName) String() string {
	return remoteformat.ObjectName{Start: int64(n.From), End: int64(n.To), Recovery: n.Recovery, Random: n.Random}.
		String()
}

// ParseObjectName returns false unless text is the result of ObjectName.String.
func ParseObjectName(text string) (n ObjectName, ok bool) {
	p, ok := remoteformat.ParseObjectName(text)
	return ObjectName{raftcore.Offset(p.Start), raftcore.Offset(p.End), p.Recovery, p.Random}, ok
}
