package handler

import "github.com/multiraftd/multiraftd/router/broker"

// PartitionLookupResults holds the result of looking up each partition of a request, in request
// order. A result is a handle for the partition's leader replica, or an error.
//
// Before it reads a partition, the node must confirm that it is still the leader. Looking up all
// partitions first lets these confirmations run concurrently.
type PartitionLookupResults struct {
	Partitions []*broker.LeaderPartition
	errs       []error
}

// Add appends the result for the next partition.
func (p *PartitionLookupResults) Add(led *broker.LeaderPartition, err error) {
	p.Partitions = append(p.Partitions, led)
	p.errs = append(p.errs, err)
}

// PopResult removes and returns the oldest result.
func (p *PartitionLookupResults) PopResult() (*broker.LeaderPartition, error) {
	led, err := p.Partitions[0], p.errs[0]
	p.Partitions = p.Partitions[1:]
	p.errs = p.errs[1:]
	return led, err
}
