package remote

import (
	"context"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// maintain takes all steps that are due, if this node is the metadata leader.
func (m *Monitor) maintain(ctx context.Context, in inputs) error {
	for ; in.isLeader; in = m.currentInputs() {
		// Only a claim, which deletes nothing, does not need the time.
		if claimed := m.storage.Metadata().RemoteStorage(); !in.hasAgreedTime && claimed != nil &&
			!claimed.GetIsClaiming() {
			return nil
		}

		h, ok := m.deps.Backend.Table().Replica(raftcore.MetadataGroup)
		if !ok {
			return nil
		}

		command, err := m.storage.Maintain(m.deps.Backend.Time().Millis)
		if command == nil {
			return err
		}
		if err := m.propose(ctx, h, command); err != nil {
			return err
		}
	}
	return nil
}

// propose waits until this node's copy of the metadata has changed, unless the command had no effect.
func (m *Monitor) propose(ctx context.Context, h *dispatch.ReplicaHandle, command *metav1.Command) error {
	ctx, cancel := request.WithDefaultTimeout(ctx)
	defer cancel()

	before := m.storage.Metadata()
	outcome, err := m.deps.Proposer.ProposeCommand(ctx, h, command)
	if err != nil || outcome.Verdict == raftcore.Duplicate {
		return err
	}

	m.deps.AwaitMetadata(ctx, func(meta *metadata.State) bool { return meta != before })
	return nil
}
