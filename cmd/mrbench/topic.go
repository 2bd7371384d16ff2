package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// bounds are the offsets of a partition that are of interest; to is exclusive.
type bounds struct{ from, to int64 }

// topicInfo is what a run needs to know of its topic.
type topicInfo struct {
	partitions, replicas int
	bounds               []bounds // stored, linearizable
}

// prepare creates the topic if asked to and looks at it. Its bounds are known only to a job that reads.
func prepare(ctx context.Context, c *client.Client, o *options, reads bool, stderr io.Writer) (*topicInfo, error) {
	if o.create {
		_, _, err := c.CreateTopic(ctx, o.topic, o.partitions, o.replicas)
		switch {
		case errors.Is(err, client.TopicExists):
			fmt.Fprintf(stderr, "topic %s already exists\n", o.topic)
		case err != nil:
			return nil, err
		}
	}
	see := glance
	if reads {
		see = look
	}
	t, err := see(ctx, c, o.topic)
	if err == nil && o.partitions > 0 && t.partitions != int(o.partitions) {
		err = fmt.Errorf("topic %s has %d partitions, but --partitions is %d", o.topic, t.partitions, o.partitions)
	}
	return t, err
}

// glance asks no partition if a node knows all their leaders: to wake thousands of groups is a load of its own.
func glance(ctx context.Context, c *client.Client, topic string) (*topicInfo, error) {
	desc, err := c.Describe(ctx, topic, false)
	if err != nil && !errors.Is(err, client.UnknownTopic) { // the node may not have heard of it yet
		return nil, err
	}
	all := desc.GetPartitions()
	if len(all) == 0 || slices.ContainsFunc(all, func(p *multiraftv1.PartitionInfo) bool { return p.GetLeader() == 0 }) {
		return look(ctx, c, topic)
	}
	return &topicInfo{partitions: len(all), replicas: len(all[0].GetReplicas())}, nil
}

// look asks every partition's leader for its bounds, and goes on asking while one has none.
func look(ctx context.Context, c *client.Client, topic string) (*topicInfo, error) {
	desc, err := c.Describe(ctx, topic, true)
	if err != nil {
		return nil, err
	}
	t := &topicInfo{partitions: len(desc.GetPartitions())}
	for _, p := range desc.GetPartitions() {
		if p.GetHighWatermark() < 0 {
			return nil, fmt.Errorf("topic %s: the cluster returned no end offset for partition %d", topic, p.GetPartition())
		}
		t.replicas = len(p.GetReplicas())
		t.bounds = append(t.bounds, bounds{max(p.GetLogStart(), 0), p.GetHighWatermark()})
	}
	if t.partitions == 0 {
		return nil, fmt.Errorf("topic %s has no partitions", topic)
	}
	return t, nil
}
