package admin

import (
	"context"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/usage"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// proposeMutation proposes a command that creates or deletes the given number of partitions, within the
// caller's controller_mutation_rate. Only the metadata leader charges that quota, so it holds for the
// whole cluster.
func (s *TopicAdmin) proposeMutation(
	ctx context.Context, h *dispatch.ReplicaHandle, partitions int, c *metav1.Command,
) (raftcore.Outcome, error) {
	if partitions <= 0 || partitions > metadata.PartitionsMax { // the command changes nothing
		return s.deps.Proposer.ProposeCommand(ctx, h, c)
	}

	quotas := s.deps.Config.Quotas
	if _, err := quotas.Take(ctx, access.Mutations, partitions, 0); err != nil {
		return raftcore.Outcome{}, err
	}

	o, err := s.deps.Proposer.ProposeCommand(ctx, h, c)
	if ctx.Err() == nil && (err != nil || o.Verdict == raftcore.Duplicate) {
		// A client that gives up early still pays, because its change may take effect.
		quotas.Correct(ctx, access.Mutations, -partitions)
		return o, err
	}

	s.deps.Usage.Record(ctx, usage.Sample{Time: time.Duration(partitions) * usage.PartitionChangeTime})
	return o, err
}
