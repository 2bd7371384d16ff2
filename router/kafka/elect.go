package kafka

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/api"
	"github.com/multiraftd/multiraftd/router/reason"
)

const (
	partitionsAtOnceMax = 16 // of one request, that are elected for or moved
	successorTimeout    = time.Second
	preferredElection   = 0 // the other kind would take a replica that may have lost something
)

// patience is how long a request about partitions may take.
func patience(ctx context.Context, millis int32) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, min(topicTimeoutMax, time.Duration(max(0, millis))*time.Millisecond))
}

// some runs f for 0 to n-1, several at once, and returns when all have ended.
func some(n int, f func(i int)) {
	var wg sync.WaitGroup
	turns := make(chan struct{}, partitionsAtOnceMax)
	for i := range n {
		turns <- struct{}{}
		wg.Go(func() {
			defer func() { <-turns }()
			f(i)
		})
	}
	wg.Wait()
}

// electLeaders hands leadership to the replicas that should have it. Who asks for all partitions hears of those alone with which
// something was to do, as in Kafka.
func (c *conn) electLeaders(ctx context.Context, req *kmsg.ElectLeadersRequest) kmsg.Response {
	ctx, cancel := patience(ctx, req.TimeoutMillis)
	defer cancel()
	resp, all := kmsg.NewPtrElectLeadersResponse(), req.Topics == nil
	denied := c.mayCluster(ctx, req)
	if resp.ErrorCode = codeOf(denied); all && denied == nil {
		for _, t := range c.Seam.Table().Meta.TopicsByName() {
			req.Topics = append(req.Topics, kmsg.ElectLeadersRequestTopic{Topic: t.GetName(), Partitions: allPartitions(len(t.GetPartitions()))})
		}
	}
	for _, t := range req.Topics {
		results := make([]kmsg.ElectLeadersResponseTopicPartition, len(t.Partitions))
		some(len(results), func(i int) {
			results[i].Partition = t.Partitions[i]
			err := denied
			if err == nil {
				err = c.elect(ctx, t.Topic, t.Partitions[i], req.ElectionType)
			}
			results[i].ErrorCode, results[i].ErrorMessage = describeProblem(err)
		})
		got := kmsg.NewElectLeadersResponseTopic()
		got.Topic = t.Topic
		for _, r := range results {
			if !all || r.ErrorCode != kerr.ElectionNotNeeded.Code {
				got.Partitions = append(got.Partitions, r)
			}
		}
		if len(got.Partitions) > 0 {
			resp.Topics = append(resp.Topics, got)
		}
	}
	return resp
}

// handOver makes a node lead a partition. For a moment after another handover nobody knows whether it has all records: that passes.
func (c *conn) handOver(ctx context.Context, topic string, n int32, to raftcore.NodeID) error {
	enough := time.NewTimer(successorTimeout)
	defer enough.Stop()
	look := time.NewTicker(handoverLook)
	defer look.Stop()
	for {
		err := c.Seam.TransferLeader(ctx, topic, n, to)
		if api.ReasonOf(err) != reason.NoSuccessor {
			return err
		}
		select {
		case <-look.C:
		case <-enough.C:
			return err
		case <-ctx.Done():
			return err
		}
	}
}

func (c *conn) elect(ctx context.Context, topic string, n int32, kind int8) error {
	p, err := c.partitionOf(topic, n)
	if err != nil {
		return err
	}
	v := c.Seam.Partition(p)
	to := v.Replicas[0]
	switch {
	case kind != preferredElection && v.Node == 0:
		return &problem{kerr.EligibleLeadersNotAvailable.Code, "unclean leader election is not supported: the partition elects a leader when a majority of its replicas is available"}
	case v.Node == to, kind != preferredElection:
		return &problem{kerr.ElectionNotNeeded.Code, fmt.Sprintf("node %d is already the leader", v.Node)}
	case !c.Seam.Alive(to):
		return &problem{kerr.PreferredLeaderNotAvailable.Code, fmt.Sprintf("the preferred leader, node %d, is not available", to)}
	}
	err = c.handOver(ctx, topic, n, to)
	if r := api.ReasonOf(err); r == reason.NoSuccessor || r == reason.NoLeader {
		return &problem{kerr.PreferredLeaderNotAvailable.Code, err.Error()}
	}
	return adminProblem(err)
}

// partitionOf finds a partition, or says why there is none.
func (c *conn) partitionOf(topic string, n int32) (*metav1.Partition, error) {
	t, err := c.Seam.Topic(topic)
	if err != nil {
		return nil, err
	}
	if n < 0 || int(n) >= len(t.GetPartitions()) {
		return nil, &problem{kerr.UnknownTopicOrPartition.Code, fmt.Sprintf("topic %s has partitions 0 to %d; partition %d does not exist", topic, len(t.GetPartitions())-1, n)}
	}
	return t.GetPartitions()[n], nil
}
