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

const replicaMajority = 2 // of three replicas

// receipt is one line of `mrctl append --receipt`.
type receipt struct {
	partition       int
	offset          int64
	count           int
	term            uint64
	index           uint64
	fsyncedReplicas int
}

func parseReceipt(line string) (receipt, error) {
	var n [6]int64
	fields := strings.Split(line, "\t")
	if len(fields) != len(n) {
		return receipt{}, fmt.Errorf("a receipt with %d fields: %q", len(fields), line)
	}
	for i, f := range fields {
		v, err := strconv.ParseInt(f, 10, 64)
		if err != nil {
			return receipt{}, fmt.Errorf("a receipt that is not numbers: %q", line)
		}
		n[i] = v
	}
	return receipt{int(n[0]), n[1], int(n[2]), uint64(n[3]), uint64(n[4]), int(n[5])}, nil
}

// receiptTracker collects receipts as mrctl prints them.
type receiptTracker struct {
	mu            sync.Mutex
	records       int            // acknowledged records
	terms         map[int]uint64 // latest term, by partition
	belowMajority int            // receipts with fewer fsynced replicas than a majority
	activeWatch   termWatch
}

// termWatch waits for a partition's first receipt with a higher term.
type termWatch struct {
	partition int
	aboveTerm uint64
	seenAt    chan time.Time // has capacity 1; nil if no watch is active
}

func newReceiptTracker() *receiptTracker { return &receiptTracker{terms: make(map[int]uint64)} }

// readAll reads receipts until EOF. It must keep up, because a full pipe would block mrctl.
func (l *receiptTracker) readAll(r io.Reader) error {
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		at := time.Now()
		rec, err := parseReceipt(lines.Text())
		if err != nil {
			return err
		}
		l.add(rec, at)
	}
	return lines.Err()
}

func (l *receiptTracker) add(r receipt, at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records += r.count
	l.terms[r.partition] = max(l.terms[r.partition], r.term)
	if r.fsyncedReplicas < replicaMajority {
		l.belowMajority++
	}
	if w := l.activeWatch; w.seenAt != nil && w.partition == r.partition && r.term > w.aboveTerm {
		w.seenAt <- at
		l.activeWatch = termWatch{}
	}
}

// watch returns a channel that receives the arrival time of the partition's first receipt with a
// term greater than above.
func (l *receiptTracker) watch(partition int, above uint64) <-chan time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.activeWatch = termWatch{partition: partition, aboveTerm: above, seenAt: make(chan time.Time, 1)}
	return l.activeWatch.seenAt
}

// term returns the highest term in the partition's receipts, or 0 if there are none.
func (l *receiptTracker) term(partition int) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.terms[partition]
}

// acknowledged returns the number of records that have a receipt.
func (l *receiptTracker) acknowledged() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.records
}

// check verifies that the receipts cover exactly the appended records, each fsynced on a majority.
func (l *receiptTracker) check(appended int) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.records != appended {
		return fmt.Errorf("the receipts count %d records of %d", l.records, appended)
	}
	if l.belowMajority > 0 {
		return fmt.Errorf("%d receipts name fewer than %d fsynced replicas", l.belowMajority, replicaMajority)
	}
	return nil
}
