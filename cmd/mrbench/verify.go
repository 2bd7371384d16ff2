package main

import (
	"fmt"
	"sync"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrbench/load"
)

// verifyResult holds the counts from reading the records back.
type verifyResult struct {
	Acknowledged uint64 `json:"acknowledged"`
	Missing      uint64 `json:"missing"` // acknowledged but not stored
	Doubled      uint64 `json:"doubled"` // stored more than once
	Changed      uint64 `json:"changed"` // from this run, but modified
	// Stored after a later record of the same client.
	Reordered uint64 `json:"reordered"`
	// Refused counts records that failed but were stored. That is legitimate if the outcome of the
	// append was unknown.
	Refused uint64 `json:"refused_but_stored"`
	Foreign uint64 `json:"foreign"` // written by other runs or programs
	Example string `json:"example,omitempty"`
}

func (v *verifyResult) failed() bool { return v.Missing+v.Doubled+v.Changed+v.Reordered > 0 }

func (v *verifyResult) setExample(format string, args ...any) {
	if v.Example == "" {
		v.Example = fmt.Sprintf(format, args...)
	}
}

// checker verifies the records of a run. It keeps one bit per record to mark it as seen.
type checker struct {
	payload *load.Payload

	mu     sync.Mutex
	result verifyResult
	seen   [][]uint64 // for each client, a bitmap indexed by sequence number
	last   [][]uint64 // for each partition and client, the highest sequence number seen, plus 1
}

func newChecker(p *load.Payload, clients, partitions int) *checker {
	c := &checker{payload: p, seen: make([][]uint64, clients), last: make([][]uint64, partitions)}
	for i := range c.last {
		c.last[i] = make([]uint64, clients)
	}
	return c
}

// consume is a recordSink that checks each record.
func (c *checker) consume(partition int, records []client.Record) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range records {
		c.check(partition, &records[i])
	}
	return nil
}

func (c *checker) check(partition int, r *client.Record) {
	id, seq, ours, intact := c.payload.Read(r.Value)
	switch {
	case !ours:
		c.result.Foreign++
		return
	case !intact || id >= len(c.seen) || r.Key != nil:
		c.result.Changed++
		c.result.setExample("the record at offset %d of partition %d differs from what was sent", r.Offset, partition)
		return
	}
	if last := &c.last[partition][id]; seq+1 < *last {
		c.result.Reordered++
		c.result.setExample("records of client %d are out of order: record %d is stored after the later record %d (partition %d, offset %d)", id, seq, *last-1, partition, r.Offset)
	} else {
		*last = seq + 1
	}
	word, bit := seq/64, uint64(1)<<(seq%64)
	if n := uint64(len(c.seen[id])); word >= n {
		c.seen[id] = append(c.seen[id], make([]uint64, word+1-n)...)
	}
	if c.seen[id][word]&bit != 0 {
		c.result.Doubled++
		c.result.setExample("record %d of client %d is duplicated at offset %d of partition %d", seq, id, r.Offset, partition)
	}
	c.seen[id][word] |= bit
}

// has reports whether record seq of client id has been seen.
func (c *checker) has(id int, seq uint64) bool {
	word := seq / 64
	return word < uint64(len(c.seen[id])) && c.seen[id][word]>>(seq%64)&1 != 0
}

// finish compares the records seen with the records that each client appended.
func (c *checker) finish(outcomes []load.Outcome) *verifyResult {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, o := range outcomes {
		refused := make(map[uint64]bool)
		for _, span := range o.Refused {
			for seq := span.From; seq < span.To; seq++ {
				refused[seq] = true
			}
		}
		c.compare(o, refused)
	}
	return &c.result
}

func (c *checker) compare(o load.Outcome, refused map[uint64]bool) {
	for seq := range o.Appended {
		switch there := c.has(o.Client, seq); {
		case refused[seq] && there:
			c.result.Refused++
		case refused[seq]:
		case there:
			c.result.Acknowledged++
		default:
			c.result.Acknowledged++
			c.result.Missing++
			c.result.setExample("record %d of client %d is missing from the topic, although it was acknowledged", seq, o.Client)
		}
	}
	for seq := o.Appended; seq < 64*uint64(len(c.seen[o.Client])); seq++ {
		if c.has(o.Client, seq) {
			c.result.Changed++
			c.result.setExample("the topic contains record %d of client %d, but that client never sent it", seq, o.Client)
		}
	}
}
