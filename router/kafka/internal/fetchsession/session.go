package fetchsession

import (
	"cmp"
	"container/list"
	"slices"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker"
)

// These constants are upper estimates of the memory that a session uses, including its maps.
const (
	bytesPerSession   = 2048
	bytesPerTopic     = 512
	bytesPerPartition = 256
)

// TopicKey identifies a topic as the client does: either by name or by ID.
type TopicKey struct {
	Name string
	ID   [16]byte
}

// Topic is a topic that has at least one partition in a fetch session.
type Topic struct {
	TopicKey
	// ResolvedName is the topic name that TopicKey.ID most recently resolved to. It is empty if the
	// ID has never resolved to a topic.
	ResolvedName string

	partitionCount int
}

// FetchPosition holds the parameters with which a client fetches one partition.
type FetchPosition struct {
	Offset                               int64
	BytesMax                             int32
	CurrentLeaderEpoch, LastFetchedEpoch int32
}

// Partition is one partition of a session.
type Partition struct {
	Topic *Topic
	Index int32
	FetchPosition
	// Watch notifies this Partition when the state of its local replica changes. A Fetch request
	// must restart the watch, with this Partition as the watcher, each time it reads the partition.
	// Removing the partition from the session stops the watch.
	Watch broker.PartitionWatch
	// ResultIndex is the partition's index in the results of the current Fetch request. Until that
	// request sets it, it holds a stale value from an earlier request.
	ResultIndex int

	session *Session
	// readOrder is the partition's position in the order of reads. A Fetch reads partitions with
	// lower values first.
	readOrder                                       uint64
	sentLogStart, sentLastStable, sentHighWatermark int64 // offsets sent in the last response; -1 if none were sent
	removed                                         bool
	// needsRead is set if the next Fetch must read this partition. session.mu guards it.
	needsRead bool
}

// CompareReadOrder is the sort function for the order in which a session's partitions are read and
// returned.
func CompareReadOrder(a, b *Partition) int { return cmp.Compare(a.readOrder, b.readOrder) }

// ReplicaChanged implements actors.Watcher. It marks the partition to be read again. If readers can
// already see the change (visible), it also wakes a waiting Fetch. It is safe for concurrent use.
func (p *Partition) ReplicaChanged(visible bool) {
	p.markNeedsRead()
	if visible {
		select {
		case p.session.replicaChanged <- struct{}{}:
		default: // an earlier signal has not been received yet
		}
	}
}

func (p *Partition) markNeedsRead() {
	s := p.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if !p.needsRead {
		p.needsRead, s.partitionsToRead = true, append(s.partitionsToRead, p)
	}
}

type partitionKey struct {
	topic *Topic
	index int32
}

// Session holds the partitions that one consumer fetches from this node. Only the request that has
// acquired the session may call its methods.
type Session struct {
	id             int32 // 0 for a temporary session, which serves one request and is not cached
	owner          Owner
	usesTopicIDs   bool
	incremental    bool // the current request is not the session's first
	topics         map[TopicKey]*Topic
	partitions     map[partitionKey]*Partition
	estimatedBytes int // estimated memory use
	lastReadOrder  uint64
	accessState    access.State
	activity       broker.SessionActivity
	replicaChanged chan struct{}

	// Cache.mu guards these fields.
	nextEpoch int32
	// reservedBytes is the memory that this session counts against the cache's limits. It is the
	// peak of estimatedBytes. It never decreases, because Go's maps do not free memory when entries
	// are deleted.
	reservedBytes   int
	idleListElement *list.Element // the element in Cache.idleSessions; nil while a request holds the session
	releasedAt      time.Time

	// mu guards partitionsToRead, because replicas add to it from their own goroutines.
	mu               sync.Mutex
	partitionsToRead []*Partition
}

func newSession(r Request) *Session {
	return &Session{
		owner:          r.Owner,
		usesTopicIDs:   r.UsesTopicIDs,
		estimatedBytes: bytesPerSession,
		topics:         map[TopicKey]*Topic{},
		partitions:     map[partitionKey]*Partition{},
		replicaChanged: make(chan struct{}, 1),
	}
}

// ID returns the session ID for the response. It is 0 if the session ends with this request.
func (s *Session) ID() int32 { return s.id }

// Incremental reports whether the current request continues an existing session.
func (s *Session) Incremental() bool { return s.incremental }

// Len returns the number of partitions.
func (s *Session) Len() int { return len(s.partitions) }

// Activity returns the tracker of the session's latest request time, which consumer lag monitoring
// reads. It returns nil for a temporary session (one that is not cached).
func (s *Session) Activity() *broker.SessionActivity {
	if s.id == 0 {
		return nil
	}
	return &s.activity
}

// PutPartitions adds or updates count partitions of a topic. It calls partition(i) to get the index
// and fetch position of each one. If a request lists a partition twice, the first occurrence
// determines its place in the read order, and the last occurrence determines its fetch position.
func (s *Session) PutPartitions(key TopicKey, count int, partition func(i int) (index int32, at FetchPosition)) {
	t := s.topics[key]
	if t == nil && count > 0 {
		t = &Topic{TopicKey: key}
		s.topics[key] = t
		s.estimatedBytes += bytesPerTopic
	}

	for i := range count {
		index, at := partition(i)
		p := s.partitions[partitionKey{t, index}]
		if p == nil {
			s.lastReadOrder++
			p = &Partition{
				Topic:             t,
				Index:             index,
				session:           s,
				readOrder:         s.lastReadOrder,
				sentLogStart:      -1,
				sentLastStable:    -1,
				sentHighWatermark: -1,
			}

			s.partitions[partitionKey{t, index}] = p
			t.partitionCount++
			s.estimatedBytes += partitionBytes(t)
		}

		p.FetchPosition = at
		p.markNeedsRead()
	}
}

// partitionBytes returns the memory charged for one partition of t. It includes the topic's name,
// because a response may repeat the name for each partition.
func partitionBytes(t *Topic) int { return bytesPerPartition + len(t.Name) }

// RemovePartitions removes partitions of a topic. It ignores partitions that are not in the
// session.
func (s *Session) RemovePartitions(key TopicKey, indexes []int32) {
	t := s.topics[key]
	if t == nil {
		return
	}

	for _, index := range indexes {
		if p := s.partitions[partitionKey{t, index}]; p != nil {
			p.Watch.Stop()
			p.removed = true
			delete(s.partitions, partitionKey{t, index})
			t.partitionCount--
			s.estimatedBytes -= partitionBytes(t)
		}
	}

	if t.partitionCount == 0 {
		delete(s.topics, key)
		s.estimatedBytes -= bytesPerTopic
	}
}

// SetAccessState records the current version of the ACLs. If the version has changed, it makes the
// next Fetch read every partition of the session. That Fetch then checks the new ACLs even for
// partitions that have no new records.
func (s *Session) SetAccessState(state access.State) {
	if state == s.accessState {
		return
	}
	s.accessState = state
	for _, p := range s.partitions { // order does not matter: TakePartitionsToRead sorts the partitions
		p.markNeedsRead()
	}
}

// Changed returns a channel that receives a value after a watched replica has changed.
func (s *Session) Changed() <-chan struct{} { return s.replicaChanged }

// TakePartitionsToRead returns the partitions that need to be read (the pending partitions), in the
// order in which to read them. It clears their pending flags.
func (s *Session) TakePartitionsToRead() []*Partition {
	select {
	case <-s.replicaChanged:
		// Discard any change signal, because the returned partitions already include that change.
	default:
	}

	s.mu.Lock()
	taken := s.partitionsToRead
	s.partitionsToRead = nil
	for _, p := range taken {
		p.needsRead = false
	}
	s.mu.Unlock()

	taken = slices.DeleteFunc(taken, func(p *Partition) bool { return p.removed })
	slices.SortFunc(taken, CompareReadOrder)
	return taken
}

// ReadResult is the final result of reading one partition for a Fetch request.
type ReadResult struct {
	LogStart, LastStable, HighWatermark int64 // -1 after an error
	HasRecords                          bool
	Failed                              bool // the partition has an error, a diverging epoch or a redirect
}

// RecordReadResult updates the session with a partition's result, and reports whether the response
// must include the partition.
//
// A partition that returned records moves to the end of the read order. If responses are too small
// for all available records, the partitions are therefore served round-robin.
func (s *Session) RecordReadResult(p *Partition, o ReadResult) (include bool) {
	include = !s.incremental || o.HasRecords || o.Failed || o.LogStart != p.sentLogStart ||
		o.LastStable != p.sentLastStable || o.HighWatermark != p.sentHighWatermark
	p.sentLogStart = o.LogStart
	p.sentLastStable = o.LastStable
	p.sentHighWatermark = o.HighWatermark
	// An offset above the end of a mirror becomes an error at the promotion, which need not change
	// the replica.
	if o.Failed || p.Offset != o.HighWatermark {
		p.markNeedsRead()
	}
	if o.HasRecords && s.incremental {
		s.lastReadOrder++
		p.readOrder = s.lastReadOrder
	}
	return include
}

func (s *Session) stopWatches() {
	for _, p := range s.partitions { // order does not matter
		p.Watch.Stop()
	}
}
