package coordinator

import (
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

func (r *fixture) commitPartitions(group string, count int) {
	r.t.Helper()
	commit := &coordinatorv1.Commit{Group: group}
	for p := range uint32(count) {
		commit.Offsets = append(commit.Offsets, &coordinatorv1.Committed{TopicId: 1, Partition: p})
	}

	command, err := proto.Marshal(&coordinatorv1.Command{Command: &coordinatorv1.Command_Commit{Commit: commit}})
	if err != nil {
		r.t.Fatal(err)
	}
	r.applyCommands(command)
}

func (r *fixture) wantChanges(mode ChangesMode, count int, hasMore bool, wantErr error) {
	r.t.Helper()
	var page ChangesPage
	err := errors.New("no reply")
	r.coordinator.Serve(&ChangesRequest{Mode: mode, Reply: func(p ChangesPage, e error) { page, err = p, e }})
	if len(page.Changes) != count || page.HasMore != hasMore || !errors.Is(err, wantErr) {
		r.t.Fatalf("ChangesRequest(%d) = %d changes, %t, %v, want %d, %t, %v",
			mode, len(page.Changes), page.HasMore, err, count, hasMore, wantErr)
	}
}

// A change during a round belongs to the next one, so a busy coordinator cannot prolong a round.
func TestChangesComeInRounds(t *testing.T) {
	r := newFixture(t)
	r.commitPartitions("g", changesPerPageMax)
	r.wantChanges(BeginTracking, changesPerPageMax, true, nil)

	r.commitPartitions("g", 3)
	r.commitPartitions("g", 3)
	r.wantChanges(ContinueTracking, 1, false, nil)
	r.wantChanges(ContinueTracking, 3, false, nil)
	r.wantChanges(ContinueTracking, 0, false, nil)
}

func TestChangesAreLostAtLimitOrTermEnd(t *testing.T) {
	r := newFixture(t)
	r.wantChanges(BeginTracking, 0, false, nil)
	r.coordinator.Shutdown(errors.New("deposed"))
	r.startNewTerm()
	r.wantChanges(ListAllKeys, 0, false, ErrChangesLost)

	r.wantChanges(BeginTracking, 0, false, nil)
	r.commitPartitions("g", changedKeysMax)
	r.wantChanges(ContinueTracking, 0, false, ErrChangesLost)
}
