package main

import (
	"bufio"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"time"
)

const replicaMajority = 2 // majority of three replicas

// appendAck is the acknowledgement of one batch, as printed by `mrctl append --receipt`.
type appendAck struct {
	partition       int
	offset          int64
	recordCount     int
	term            uint64
	index           uint64
	fsyncedReplicas int
}

func parseAckLine(line string) (appendAck, error) {
	var n [6]int64
	fields := strings.Split(line, "\t")
	if len(fields) != len(n) {
		return appendAck{}, fmt.Errorf("a receipt with %d fields: %q", len(fields), line)
	}

	for i, f := range fields {
		v, err := strconv.ParseInt(f, 10, 64)
		if err != nil {
			return appendAck{}, fmt.Errorf("a receipt that is not numbers: %q", line)
		}
		n[i] = v
	}

	return appendAck{int(n[0]), n[1], int(n[2]), uint64(n[3]), uint64(n[4]), int(n[5])}, nil
}

// ackTracker collects the append acknowledgments that `mrctl append --receipt` prints.
type ackTracker struct {
	mu              sync.Mutex
	ackedRecords    int
	termByPartition map[int]uint64 // latest term, by partition
	// Counts acknowledgments that report an fsync on less than a majority of the replicas.
	acksWithoutQuorum int
	activeTermWatch   higherTermWatch
}

// higherTermWatch waits for a partition's first append acknowledgment with a Raft term above
// oldTerm, which shows that a new leader has taken over.
type higherTermWatch struct {
	partition int
	oldTerm   uint64
	// firstAckTime receives the time of the first acknowledgment with a term above oldTerm. It has
	// capacity 1, and is nil if no watch is active.
	firstAckTime chan time.Time
}

func newAckTracker() *ackTracker {
	return &ackTracker{termByPartition: make(map[int]uint64)}
}

// readAll reads the append acknowledgments (receipts) that mrctl prints, until EOF. It must read
// them promptly, because a full pipe would block mrctl.
func (l *ackTracker) readAll(r io.Reader) error {
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		at := time.Now()
		rec, err := parseAckLine(lines.Text())
		if err != nil {
			return err
		}
		l.add(rec, at)
	}
	return lines.Err()
}

func (l *ackTracker) add(r appendAck, at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.ackedRecords += r.recordCount
	l.termByPartition[r.partition] = max(l.termByPartition[r.partition], r.term)
	if r.fsyncedReplicas < replicaMajority {
		l.acksWithoutQuorum++
	}
	if w := l.activeTermWatch; w.firstAckTime != nil && w.partition == r.partition && r.term > w.oldTerm {
		w.firstAckTime <- at
		l.activeTermWatch = higherTermWatch{}
	}
}

// watchForNewTerm returns a channel that receives the arrival time of the partition's first append
// acknowledgment with a Raft term greater than aboveTerm.
func (l *ackTracker) watchForNewTerm(partition int, aboveTerm uint64) <-chan time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.activeTermWatch = higherTermWatch{partition: partition, oldTerm: aboveTerm, firstAckTime: make(chan time.Time, 1)}
	return l.activeTermWatch.firstAckTime
}

// highestTerm returns the highest Raft term in the partition's append acknowledgments, or 0 if
// there are none.
func (l *ackTracker) highestTerm(partition int) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.termByPartition[partition]
}

// ackedRecordCount returns the number of acknowledged records.
func (l *ackTracker) ackedRecordCount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ackedRecords
}

// checkCountAndQuorum checks that the number of acknowledged records equals appended, and that
// every acknowledgment reported an fsync on a majority of the replicas.
func (l *ackTracker) checkCountAndQuorum(appended int) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.ackedRecords != appended {
		return fmt.Errorf("the receipts count %d records of %d", l.ackedRecords, appended)
	}
	if l.acksWithoutQuorum > 0 {
		return fmt.Errorf("%d receipts name fewer than %d fsynced replicas", l.acksWithoutQuorum, replicaMajority)
	}
	return nil
}
