package main

import (
	"fmt"
	"sync"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrbench/load"
)

// verifyResult counts the problems that were found when the produced records were read back.
type verifyResult struct {
	AckedRecords      uint64 `json:"acknowledged"`
	MissingRecords    uint64 `json:"missing"` // acknowledged but not stored
	DuplicatedRecords uint64 `json:"doubled"` // stored more than once
	// ModifiedRecords counts records that this benchmark run produced but read back with different
	// content.
	ModifiedRecords uint64 `json:"changed"`
	// ReorderedRecords counts records that are stored after a later record of the same client.
	ReorderedRecords uint64 `json:"reordered"`
	// FailedButStoredRecords counts records that were stored although their append returned an
	// error. Such a record is not a bug if the append's outcome was unknown.
	FailedButStoredRecords    uint64 `json:"refused_but_stored"`
	RecordsFromOtherProducers uint64 `json:"foreign"` // written by other runs or programs
	FirstProblem              string `json:"example,omitempty"`
}

func (v *verifyResult) failed() bool {
	return v.MissingRecords+v.DuplicatedRecords+v.ModifiedRecords+v.ReorderedRecords > 0
}

func (v *verifyResult) setFirstProblem(format string, args ...any) {
	if v.FirstProblem == "" {
		v.FirstProblem = fmt.Sprintf(format, args...)
	}
}

// recordChecker checks that the records read back are the records that the benchmark produced. It
// uses one bit per record to track which records it has seen.
type recordChecker struct {
	payload *load.Payload

	mu                    sync.Mutex
	result                verifyResult
	seenSequencesByClient [][]uint64 // for each client, a bitmap indexed by sequence number
	// nextExpectedSequence[partition][client] is one more than the highest sequence number read so
	// far from that client in that partition.
	nextExpectedSequence [][]uint64
}

func newRecordChecker(p *load.Payload, clients, partitions int) *recordChecker {
	c := &recordChecker{
		payload:               p,
		seenSequencesByClient: make([][]uint64, clients),
		nextExpectedSequence:  make([][]uint64, partitions),
	}
	for i := range c.nextExpectedSequence {
		c.nextExpectedSequence[i] = make([]uint64, clients)
	}
	return c
}

// consume verifies each record that was read back from a partition. It can be used as a recordSink.
func (c *recordChecker) consume(partition int, records []client.Record) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range records {
		c.checkRecord(partition, &records[i])
	}
	return nil
}

func (c *recordChecker) checkRecord(partition int, r *client.Record) {
	id, seq, ours, intact := c.payload.ParseValue(r.Value)
	switch {
	case !ours:
		c.result.RecordsFromOtherProducers++
		return
	case !intact || id >= len(c.seenSequencesByClient) || r.Key != nil:
		c.result.ModifiedRecords++
		c.result.setFirstProblem("the record at offset %d of partition %d differs from what was sent",
			r.Offset, partition)
		return
	}

	if last := &c.nextExpectedSequence[partition][id]; seq+1 < *last {
		c.result.ReorderedRecords++
		c.result.setFirstProblem("records of client %d are out of order: record %d is stored after the later record "+
			"%d (partition %d, offset %d)", id, seq, *last-1, partition, r.Offset)
	} else {
		*last = seq + 1
	}

	word := seq / 64
	bit := uint64(1) << (seq % 64)
	if n := uint64(len(c.seenSequencesByClient[id])); word >= n {
		c.seenSequencesByClient[id] = append(c.seenSequencesByClient[id], make([]uint64, word+1-n)...)
	}

	if c.seenSequencesByClient[id][word]&bit != 0 {
		c.result.DuplicatedRecords++
		c.result.setFirstProblem("record %d of client %d is duplicated at offset %d of partition %d",
			seq, id, r.Offset, partition)
	}
	c.seenSequencesByClient[id][word] |= bit
}

// wasReadBack reports whether the given client's record with sequence number seq has been read
// back.
func (c *recordChecker) wasReadBack(clientID int, seq uint64) bool {
	word := seq / 64
	return word < uint64(len(c.seenSequencesByClient[clientID])) &&
		c.seenSequencesByClient[clientID][word]>>(seq%64)&1 != 0
}

// finishVerification compares the records that were read back with the records that each client
// appended, and returns the final counts.
func (c *recordChecker) finishVerification(outcomes []load.ClientOutcome) *verifyResult {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, o := range outcomes {
		refused := make(map[uint64]bool)
		for _, span := range o.FailedSequences {
			for seq := span.From; seq < span.To; seq++ {
				refused[seq] = true
			}
		}
		c.compareWithClientOutcome(o, refused)
	}

	return &c.result
}

func (c *recordChecker) compareWithClientOutcome(o load.ClientOutcome, failedSequences map[uint64]bool) {
	for seq := range o.AppendedRecords {
		switch there := c.wasReadBack(o.ClientID, seq); {
		case failedSequences[seq] && there:
			c.result.FailedButStoredRecords++
		case failedSequences[seq]:
		case there:
			c.result.AckedRecords++
		default:
			c.result.AckedRecords++
			c.result.MissingRecords++
			c.result.setFirstProblem("record %d of client %d is missing from the topic, although it was acknowledged",
				seq, o.ClientID)
		}
	}

	for seq := o.AppendedRecords; seq < 64*uint64(len(c.seenSequencesByClient[o.ClientID])); seq++ {
		if c.wasReadBack(o.ClientID, seq) {
			c.result.ModifiedRecords++
			c.result.setFirstProblem("the topic contains record %d of client %d, but that client never sent it",
				seq, o.ClientID)
		}
	}
}
