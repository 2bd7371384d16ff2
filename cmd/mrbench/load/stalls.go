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
	mu         sync.Mutex
	all        stallSeries
	partitions []stallSeries
}

// A stall is listed if it lasts at least listedStallMin, up to listedStallsMax per partition.
const (
	listedStallMin  = 20 * time.Millisecond
	listedStallsMax = 1000
)

// stallSeries tracks the stalls of one partition, or of all partitions together.
type stallSeries struct {
	waiting     int // number of clients with records in flight
	hasFirstAck bool
	// Time of the last acknowledgment, or of the first append after idling.
	since                 time.Duration
	longest, longestStart time.Duration
	listed                []stall
}

// stall is a period in which no record was acknowledged.
type stall struct{ start, length time.Duration }

func newStallTracker(partitions int) *stallTracker {
	return &stallTracker{partitions: make([]stallSeries, partitions)}
}

// startWaiting records that a client has gone from zero to one record in flight to the partition.
func (s *stallTracker) startWaiting(partition int, now time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all.startWaiting(now)
	s.partitions[partition].startWaiting(now)
}

// acknowledged records an acknowledgment. empty means that the client has no more records in flight
// to the partition.
func (s *stallTracker) acknowledged(partition int, now time.Duration, empty bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all.acknowledged(now, empty)
	s.partitions[partition].acknowledged(now, empty)
}

func (l *stallSeries) startWaiting(now time.Duration) {
	if l.waiting == 0 {
		l.since = now
	}
	l.waiting++
}

func (l *stallSeries) acknowledged(now time.Duration, empty bool) {
	if d := now - l.since; l.hasFirstAck {
		if d > l.longest {
			l.longest, l.longestStart = d, l.since
		}
		if d >= listedStallMin && len(l.listed) < listedStallsMax {
			l.listed = append(l.listed, stall{l.since, d})
		}
	}
	l.hasFirstAck, l.since = true, now
	if empty {
		l.waiting--
	}
}

// Stops is the report of the stalls in a run.
type Stops struct {
	All Stop `json:"all"`
	// The longest stall of each partition, longest first.
	Partitions []PartitionStop `json:"partitions"`
	Listed     []PartitionStop `json:"listed"` // all stalls of 20 ms or more, by start time
}

// Stop is a stall: a period in which records were in flight but none was acknowledged.
type Stop struct {
	Millis float64   `json:"ms"`
	At     time.Time `json:"at"` // start time
}

// PartitionStop is a stall of one partition.
type PartitionStop struct {
	Partition int `json:"partition"`
	Stop
}

func (s *stallTracker) report(started time.Time) *Stops {
	s.mu.Lock()
	defer s.mu.Unlock()
	stops := &Stops{All: Stop{millis(s.all.longest), started.Add(s.all.longestStart)}}
	for p := range s.partitions {
		l := &s.partitions[p]
		stops.Partitions = append(stops.Partitions, PartitionStop{p, Stop{millis(l.longest), started.Add(l.longestStart)}})
		for _, one := range l.listed {
			stops.Listed = append(stops.Listed, PartitionStop{p, Stop{millis(one.length), started.Add(one.start)}})
		}
	}
	slices.SortStableFunc(stops.Partitions, func(a, b PartitionStop) int { return cmp.Compare(b.Millis, a.Millis) })
	slices.SortStableFunc(stops.Listed, func(a, b PartitionStop) int { return a.At.Compare(b.At) })
	return stops
}
