package load

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// stallTracker measures stalls, the gaps between acknowledgments, across all clients. It tracks
// each partition and the topic as a whole. Time without records in flight does not count, and
// neither does the wait for the first acknowledgment.
type stallTracker struct {
	mu            sync.Mutex
	allPartitions stallSeries
	partitions    []stallSeries
}

// The report lists stalls that last at least listedStallMin, and at most listedStallsMax of them
// per partition.
const (
	listedStallMin  = 20 * time.Millisecond
	listedStallsMax = 1000
)

// stallSeries tracks the stalls of one partition, or of all partitions together.
type stallSeries struct {
	waitingClients int // number of clients with records in flight
	hasFirstAck    bool
	// waitStart is when the current wait began: the last acknowledgment, or the first append after
	// an idle period.
	waitStart                  time.Duration
	longestStall, longestStart time.Duration
	listedStalls               []stall
}

// stall is a period in which no record was acknowledged.
type stall struct{ start, length time.Duration }

func newStallTracker(partitions int) *stallTracker {
	return &stallTracker{partitions: make([]stallSeries, partitions)}
}

// startWaiting notes that a client with no records in flight to the partition has just sent one.
func (s *stallTracker) startWaiting(partition int, now time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.allPartitions.startWaiting(now)
	s.partitions[partition].startWaiting(now)
}

// recordAck records an acknowledgment. empty means that the client has no more records in flight
// to the partition.
func (s *stallTracker) recordAck(partition int, now time.Duration, empty bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.allPartitions.recordAck(now, empty)
	s.partitions[partition].recordAck(now, empty)
}

func (l *stallSeries) startWaiting(now time.Duration) {
	if l.waitingClients == 0 {
		l.waitStart = now
	}
	l.waitingClients++
}

func (l *stallSeries) recordAck(now time.Duration, empty bool) {
	if d := now - l.waitStart; l.hasFirstAck {
		if d > l.longestStall {
			l.longestStall, l.longestStart = d, l.waitStart
		}
		if d >= listedStallMin && len(l.listedStalls) < listedStallsMax {
			l.listedStalls = append(l.listedStalls, stall{l.waitStart, d})
		}
	}
	l.hasFirstAck, l.waitStart = true, now
	if empty {
		l.waitingClients--
	}
}

// StallReport is the report of the stalls in a run.
type StallReport struct {
	LongestOverall Stall `json:"all"`
	// LongestByPartition holds the longest stall of each partition, longest first.
	LongestByPartition []PartitionStall `json:"partitions"`
	Timeline           []PartitionStall `json:"listed"` // all stalls of 20 ms or more, sorted by start time
}

// Stall is a stall: a period in which records were in flight but none was acknowledged.
type Stall struct {
	DurationMillis float64   `json:"ms"`
	StartedAt      time.Time `json:"at"` // start time
}

// PartitionStall is a stall of one partition.
type PartitionStall struct {
	Partition int `json:"partition"`
	Stall
}

func (s *stallTracker) report(started time.Time) *StallReport {
	s.mu.Lock()
	defer s.mu.Unlock()
	stops := &StallReport{LongestOverall: Stall{toMillis(s.allPartitions.longestStall), started.Add(s.allPartitions.longestStart)}}
	for p := range s.partitions {
		l := &s.partitions[p]
		stops.LongestByPartition = append(stops.LongestByPartition, PartitionStall{p, Stall{toMillis(l.longestStall), started.Add(l.longestStart)}})
		for _, one := range l.listedStalls {
			stops.Timeline = append(stops.Timeline, PartitionStall{p, Stall{toMillis(one.length), started.Add(one.start)}})
		}
	}
	slices.SortStableFunc(stops.LongestByPartition, func(a, b PartitionStall) int { return cmp.Compare(b.DurationMillis, a.DurationMillis) })
	slices.SortStableFunc(stops.Timeline, func(a, b PartitionStall) int { return a.StartedAt.Compare(b.StartedAt) })
	return stops
}
