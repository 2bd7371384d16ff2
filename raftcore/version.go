package raftcore

import "fmt"

// Version says what the nodes of a cluster may use: one number for all of them. The metadata group replicates it, it never
// falls, and it is at most what every node knows (metadata.State.Version). A group that has applied an entry of a version goes
// by the rules of that version from there on, on all its replicas alike.
//
// Whoever adds to a log, a state machine's rules, a stored value or a message something that an earlier build would get wrong
// takes the next number for it, and uses it from that version on only. Beside its constant stands what each version has.
type Version uint32

// The versions.
const (
	// Version2 is that of all builds from before clusters had a version. Their stores have format 1.
	Version2 Version = 2
	// Version3 has the version itself in entries and in the state of machines.
	Version3 Version = 3
	// Version4 has nodes with addresses for Kafka's clients, which leaders of earlier builds would leave out, compressed
	// batches, which earlier builds would send to readers that can't read them, and Kafka's settings of topics, which they would
	// drop with the next change of a retention. Partitions have the records' own times in their index, and truncations to any
	// offset. Topics are given more partitions, or begin at other offsets than 0, and there are coordinators of consumer groups.
	Version4 Version = 4
	// Version5 has users, and rules for who may do what.
	Version5 Version = 5
	// Version6 has topics whose data wait after they were deleted, and clusters that were recovered from a minority.
	Version6 Version = 6
	// Version7 has frames in the journal whose values are not in the order of their keys: those of followers lie at the end.
	Version7 Version = 7
	// Version8 starts producer ids at a number that depends on the cluster. A node that knows it also serves log entries for
	// the repair of its peers, even before the upgrade is finalized: that stores nothing new.
	Version8 Version = 8

	// VersionKnown is the latest one that this build knows.
	VersionKnown = Version8
)

// NewerError says that something was made by the rules of a version that this build does not know. Nothing may be guessed
// about it: a replica that skips what others apply has another state than theirs.
type NewerError struct {
	What string
	Has  Version
}

func (e *NewerError) Error() string {
	return fmt.Sprintf("%s requires cluster version %d, but this build supports versions up to %d: a later build is needed", e.What, e.Has, VersionKnown)
}
