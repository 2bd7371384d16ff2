package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lni/dragonboat/v3"

	"github.com/multiraftd/multiraftd/cmd/mrbench/load"
	"github.com/multiraftd/multiraftd/test/tools/peers/driver"
)

// busyRetryDelay is the delay before retrying a rejected proposal.
const busyRetryDelay = time.Millisecond

// proposal is one record in flight.
type proposal struct {
	sequence uint64
	value    []byte
	state    *dragonboat.RequestState
}

// producer is one benchmark client. It proposes records from the load generator's goroutine. One
// goroutine per partition waits for the results, in the order of the proposals.
type producer struct {
	cluster            *cluster
	generator          *load.Generator
	pendingByPartition []chan proposal // one goroutine drains each channel until Close
	inFlight           driver.InFlightRecords
}

// Producer implements driver.System.
func (c *cluster) Producer(_ context.Context, _ int, generator *load.Generator) (load.Producer, error) {
	p := &producer{cluster: c, generator: generator}
	for partition := range c.options.Partitions {
		group := make(chan proposal, c.options.InFlightPerClient())
		p.pendingByPartition = append(p.pendingByPartition, group)
		go func() {
			for pending := range group {
				p.generator.CompleteRecord(partition, pending.sequence, p.awaitResult(partition, pending))
				p.inFlight.Done()
			}
		}()
	}
	return p, nil
}

// Append implements load.Producer.
func (p *producer) Append(_ context.Context, partition int, sequence uint64, value []byte) error {
	state, err := p.propose(partition, value)
	if err != nil {
		return err
	}
	p.inFlight.Add()
	p.pendingByPartition[partition] <- proposal{sequence, bytes.Clone(value), state}
	return nil
}

// propose proposes a record to the leader of the partition's Raft group. It retries while
// dragonboat's queue is full, as dragonboat's documentation recommends.
func (p *producer) propose(partition int, value []byte) (*dragonboat.RequestState, error) {
	for {
		state, err := p.cluster.leaders[partition].Propose(p.cluster.sessions[partition], value,
			p.cluster.options.Timeout)
		if !errors.Is(err, dragonboat.ErrSystemBusy) {
			return state, err
		}
		time.Sleep(busyRetryDelay)
	}
}

// awaitResult waits until the leader has applied the record. If dragonboat drops the proposal, the
// record was not appended, so awaitResult proposes it again.
func (p *producer) awaitResult(partition int, pending proposal) error {
	for {
		r := <-pending.state.ResultC()
		pending.state.Release()
		if r.Completed() {
			return nil
		}
		if !r.Dropped() {
			return fmt.Errorf("a proposal to group %d: timeout %v, rejected %v, terminated %v",
				partition+1, r.Timeout(), r.Rejected(), r.Terminated())
		}

		time.Sleep(busyRetryDelay)
		var err error
		pending.state, err = p.propose(partition, pending.value)
		if err != nil {
			return err
		}
	}
}

// Close implements load.Producer.
func (p *producer) Close(context.Context) error {
	for _, group := range p.pendingByPartition {
		close(group)
	}
	return p.inFlight.Wait(p.cluster.options.Timeout)
}
