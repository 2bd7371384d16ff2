package load

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// stallTracker measures stalls: periods in which records are in flight but no benchmark client
// receives an acknowledgment. It tracks each partition as well as the whole topic. The wait for the
// very first acknowledgment is not a stall.
type stallTracker struct {
	mu                sync.Mutex
	topicStalls       stallHistory
	stallsByPartition []stallHistory
}

// These limits apply to the list of stalls (periods without an acknowledgment) in
// StallReport.StallsByStartTime: the shortest stall listed, and the most stalls per partition.
const (
	stallReportThreshold = 20 * time.Millisecond
	reportedStallsMax    = 1000
)

// stallHistory tracks the stalls (waits for an acknowledgment) of one partition, or of all
// partitions together.
type stallHistory struct {
	waitingClientCount int // number of clients with records in flight
	receivedFirstAck   bool
	// ackWaitStart is when the current wait for an acknowledgment began. That is the time of the
	// previous acknowledgment, or of the first append after an idle period.
	ackWaitStart                    time.Duration
	longestStall, longestStallStart time.Duration
	stallsToReport                  []stallInterval
}

// stallInterval is a period in which no record was acknowledged.
type stallInterval struct{ start, length time.Duration }

func newStallTracker(partitions int) *stallTracker {
	return &stallTracker{stallsByPartition: make([]stallHistory, partitions)}
}

// startWaitingForAck records that a client has started to wait for an acknowledgment from the
// partition. Call it when a client appends to a partition for which it had no records in flight.
func (s *stallTracker) startWaitingForAck(partition int, now time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.topicStalls.startWaitingForAck(now)
	s.stallsByPartition[partition].startWaitingForAck(now)
}

// recordAck records an acknowledgment. clientIdle means that the client has no more records in
// flight to the partition.
func (s *stallTracker) recordAck(partition int, now time.Duration, clientIdle bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.topicStalls.recordAck(now, clientIdle)
	s.stallsByPartition[partition].recordAck(now, clientIdle)
}

func (l *stallHistory) startWaitingForAck(now time.Duration) {
	if l.waitingClientCount == 0 {
		l.ackWaitStart = now
	}
	l.waitingClientCount++
}

func (l *stallHistory) recordAck(now time.Duration, clientIdle bool) {
	if d := now - l.ackWaitStart; l.receivedFirstAck {
		if d > l.longestStall {
			l.longestStall = d
			l.longestStallStart = l.ackWaitStart
		}
		if d >= stallReportThreshold && len(l.stallsToReport) < reportedStallsMax {
			l.stallsToReport = append(l.stallsToReport, stallInterval{l.ackWaitStart, d})
		}
	}

	l.receivedFirstAck = true
	l.ackWaitStart = now
	if clientIdle {
		l.waitingClientCount--
	}
}

// StallReport summarizes the periods of a benchmark run in which no record was acknowledged.
type StallReport struct {
	LongestOverall Stall `json:"all"`
	// LongestByPartition holds each partition's longest stall (wait between acknowledgments),
	// sorted longest first.
	LongestByPartition []PartitionStall `json:"partitions"`
	// StallsByStartTime lists the stalls (periods without an acknowledgment) of 20 ms or more, up
	// to reportedStallsMax per partition.
	StallsByStartTime []PartitionStall `json:"listed"`
}

// Stall is a period in which records were in flight but none was acknowledged.
type Stall struct {
	DurationMillis float64   `json:"ms"`
	StartedAt      time.Time `json:"at"`
}

// PartitionStall is a period in which one partition had records in flight but acknowledged none.
type PartitionStall struct {
	Partition int `json:"partition"`
	Stall
}

func (s *stallTracker) report(runStart time.Time) *StallReport {
	s.mu.Lock()
	defer s.mu.Unlock()

	report := &StallReport{
		LongestOverall: Stall{toMillis(s.topicStalls.longestStall), runStart.Add(s.topicStalls.longestStallStart)},
	}
	for p := range s.stallsByPartition {
		l := &s.stallsByPartition[p]
		report.LongestByPartition = append(report.LongestByPartition, PartitionStall{
			p,
			Stall{toMillis(l.longestStall), runStart.Add(l.longestStallStart)},
		})

		for _, one := range l.stallsToReport {
			report.StallsByStartTime = append(report.StallsByStartTime, PartitionStall{
				p, Stall{toMillis(one.length), runStart.Add(one.start)},
			})
		}
	}

	slices.SortStableFunc(report.LongestByPartition, func(a, b PartitionStall) int {
		return cmp.Compare(b.DurationMillis, a.DurationMillis)
	})
	slices.SortStableFunc(report.StallsByStartTime, func(a, b PartitionStall) int {
		return a.StartedAt.Compare(b.StartedAt)
	})
	return report
}
