package safety

// Observation holds what a caller has read about one topic from both clusters.
type Observation struct {
	// ChecksPromoted extends the assessment of a promoted topic to its consumer groups and settings. A
	// new attempt to migrate needs that, and the copier does not: the topic has a life of its own.
	ChecksPromoted bool
	// Errors holds the operations on the topic that have failed.
	Errors Risks
	// DeadRecords holds the obstacle of queues that would lose dead records. Unlike Errors, it does not
	// explain a lag or a missing fact, so it hides no other risk.
	DeadRecords Risks
	// Partitions has one element for each partition of the source topic.
	Partitions []Partition
	// IsSourceWritten is true if an end offset at the source has changed during the observation.
	IsSourceWritten bool

	HasSettings     bool
	ChangedSettings []string // names of the settings whose values differ
	// UnsupportedSettings holds, as NAME=VALUE, the source's settings that the topic needs and cannot have.
	UnsupportedSettings []string

	HasGroups bool
	Groups    []Group // the selected consumer groups with offsets in the topic, in either cluster
	Queues    []Queue // the selected queues that read the topic in either cluster, or may do so
}

// Queue compares a share group of the source with its copy, in one topic.
type Queue struct {
	Name             string
	HasSourceMembers bool
	// Error is why the queue cannot be read or copied, or empty.
	Error         string
	NeedsOperator bool // to end the error
	// HasOwnPosition is true if the queue reads the topic here, but not from a copied position.
	HasOwnPosition bool
	// IsOutdated is true if the copy is missing, has other settings, or would skip unfinished jobs. A
	// copy that would only repeat jobs does not count.
	IsOutdated bool
}

// Partition describes both logs of a partition.
type Partition struct {
	HasLog     bool
	Start, End int64

	HasSourceStart, HasSourceEnd bool
	SourceStart, SourceEnd       int64

	// IsCompared is true if the last records here have matched the source.
	IsCompared bool
	// AwaitsTransaction is true if the copy has reached an open transaction at the source.
	AwaitsTransaction     bool
	TransactionWaitMillis int64
}

// Group holds a consumer group's committed offsets in one topic.
type Group struct {
	Name                         string
	HasMembers, HasSourceMembers bool
	// IsReset is true if the operator wants the source's offsets to replace the group's own.
	IsReset bool
	// IsPromoted is true if the topic is promoted. A reset then never undoes the group's progress.
	IsPromoted bool
	Offsets    []Offset
}

// NoOffset stands for a missing committed offset.
const NoOffset = -1

// Offset compares the committed offsets of one partition.
type Offset struct {
	Partition     int
	Source, Local int64
	Origin        Origin // of Local
	// HasOtherMetadata is true if the two offsets were committed with different metadata.
	HasOtherMetadata bool
}

// Origin is the way in which a committed offset got into this cluster.
type Origin int

// The origins.
const (
	// UnknownOrigin means that the node is of a release that does not report the origin.
	UnknownOrigin Origin = iota
	// Copied offsets were stored by a copier.
	Copied
	// Earlier offsets were committed before the topic began to follow. Copied ones replace them.
	Earlier
	// Moved offsets were committed by a consumer of the mirror, and are never replaced.
	Moved
)

// NeedsCopy reports whether one of g's offsets is to be replaced by the source's, or deleted.
func (g *Group) NeedsCopy(o Offset, sourceEnd int64) bool {
	isAhead := g.IsPromoted && o.Origin == Moved && o.Local >= min(o.Source, sourceEnd)
	isReset := g.IsReset && !g.HasMembers && !isAhead
	switch {
	case o.Local == NoOffset:
		return o.Source != NoOffset
	case o.Source == NoOffset:
		return o.Origin == Copied && !g.HasMembers || o.Origin == Earlier && isReset
	}
	return (o.Origin != Moved || isReset) && (o.Local != min(o.Source, sourceEnd) || o.HasOtherMetadata)
}
