package broker

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// While the metadata has no cluster version, a command is proposed only after the version has been
// committed. If that fails, the caller gets a retriable error.
func TestCommandFollowsClusterVersion(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		f.table = dispatch.NewTable(metadata.EmptyState(), f.metadataReplica)
		propose := func(c *metav1.Command) (raftcore.Outcome, error) {
			return f.broker.deps.Proposer.ProposeCommand(t.Context(), f.metadataReplica, c)
		}
		wantProposal := func(want *metav1.Command, result actors.ProposeResult) {
			t.Helper()
			p := receive(t, f.proposals)
			f.wantProposals(0)

			got := new(metav1.Command)
			must(t, proto.Unmarshal(p.Payload, got))
			if !proto.Equal(got, want) {
				t.Errorf("proposal = %v, want %v", got, want)
			}
			p.Reply.OnProposalResult(result)
		}

		raise := metadata.NewRaiseVersionCommand(f.Version(), "")
		command := &metav1.Command{Command: &metav1.Command_SetRebalancing{SetRebalancing: new(metav1.SetRebalancing)}}

		wait := start(propose, command)
		wantProposal(raise, actors.ProposeResult{Err: &actors.NotLeaderError{}})
		_, err := wait()
		wantReason(t, request.ClientError(f.fakeBackend, err), reason.NoLeader)
		f.wantProposals(0)

		wait = start(propose, command)
		wantProposal(raise, committed(raftcore.Accepted))
		wantProposal(command, committed(raftcore.Accepted))
		_, err = wait()
		must(t, err)
	})
}

// The fixture's nodes support only version 11.
func TestNeedsUpgradeAsksForUpgradeOfNodes(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		err := request.NeedsUpgrade(f.fakeBackend, "the feature", raftcore.Feature(raftcore.Version12))
		wantReason(t, err, reason.UpgradeIncomplete)

		for _, want := range []string{"the feature requires cluster version 12", "upgrade them"} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("NeedsUpgrade() = %v, want it to contain %q", err, want)
			}
		}
	})
}
