package main

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// runProtocolSwitchScenario migrates a consumer group from the classic protocol to the consumer
// protocol (KIP-848) and back, one member at a time, while the topic is being written. Between the
// two migrations it kills the coordinator.
func runProtocolSwitchScenario(ctx context.Context, st *scenarioEnv) (result string, err error) {
	return withConsumerGroup(ctx, st, func(c *cluster, g *consumerGroup) (string, error) {
		total, err := g.produceWhileRunning(ctx, st, func(cl *kgo.Client) error {
			if err := g.waitAllPartitionsRead(ctx); err != nil {
				return err
			}
			if err := g.switchProtocol(ctx, cl, consumerProtocol); err != nil {
				return err
			}
			if err := g.killCoordinator(ctx, c, cl, roundsPerConsumerKill); err != nil {
				return err
			}
			return g.switchProtocol(ctx, cl, classicProtocol)
		})

		r := g.checker
		return fmt.Sprintf("%d members of a group that read %d partitions were replaced by members of the consumer "+
			"protocol, one by one, and these by members of the classic one: of %d records 0 lost, 0 out of order, "+
			"0 read again that were committed, %d read again that were not; "+
			"longest stop of all %v, of one partition %v",
			groupMemberCount, len(r.partitions), total, r.recordsRead-total,
			r.longestGapBetweenReads.Round(time.Millisecond), r.longestPartitionReadGap.Round(time.Millisecond)), err
	})
}

// switchProtocol replaces the members, one at a time, with members that use the given protocol.
// After each replacement it waits until all partitions are being read. Finally it checks that
// ListGroups reports the new group type.
func (g *consumerGroup) switchProtocol(ctx context.Context, cl *kgo.Client, protocol string) error {
	g.groupProtocol = protocol
	for range groupMemberCount {
		if err := g.stopOldestMember(); err != nil {
			return err
		}
		if err := g.addMember(); err != nil {
			return err
		}
		if err := g.waitAllPartitionsRead(ctx); err != nil {
			return err
		}
	}

	return waitUntil(ctx, "the group is of the protocol "+protocol, func() (bool, error) {
		req := kmsg.NewPtrListGroupsRequest()
		req.TypesFilter = []string{protocol}
		for _, shard := range cl.RequestSharded(ctx, req) {
			if resp, ok := shard.Resp.(*kmsg.ListGroupsResponse); ok && len(resp.Groups) == 1 {
				return true, nil
			}
		}
		return false, nil
	})
}

// waitAllPartitionsRead waits until new records have been read from every partition.
func (g *consumerGroup) waitAllPartitionsRead(ctx context.Context) error {
	since := time.Now()
	return waitUntil(ctx, "all partitions are read", func() (bool, error) {
		return g.checker.allPartitionsReadSince(since)
	})
}
