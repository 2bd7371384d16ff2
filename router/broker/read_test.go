package broker

import (
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker/inspect"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

func TestReadFromStartUsesLeaderLogStart(t *testing.T) {
	fromStart := &multiraftv1.ReadRequest{
		TopicId: 1,
		From:    &multiraftv1.ReadRequest_Position{Position: multiraftv1.Position_POSITION_START},
	}

	for name, local := range map[string]request.LogBounds{
		"empty replica":   {},
		"lagging replica": {LogStart: 50, HighWatermark: 120},
	} {
		o, err := new(readCursor).resolveStartOffset(fromStart, local, request.LogBounds{
			LogStart:      100,
			HighWatermark: 200,
		})
		if o != 100 || err != nil {
			t.Errorf("%s: resolveStartOffset(start) = %d, %v, want the leader's log start 100", name, o, err)
		}
	}
}

func TestReadFailsOnUnusableReplica(t *testing.T) {
	t.Parallel()
	reader := newBroker(t, request.Config{}).Reader
	r := &readCursor{reader: reader, replica: &dispatch.ReplicaHandle{}, highWatermarkAtStart: 5}
	for name, tc := range map[string]struct {
		offset             raftcore.Offset
		st                 actors.Status
		waited, leaderless time.Duration
		want               reason.Reason
	}{
		"failed replica":  {9, actors.Status{Failure: "broken"}, 0, 0, reason.ReplicaFailed},
		"lagging replica": {4, actors.Status{Leader: 1}, replicaCatchUpTimeout + 1, 0, reason.NoLeader},
		"partitioned replica": {9, actors.Status{}, time.Hour, leaderWaitElectionTimeouts*testElectionTimeout + 1,
			reason.NoLeader},
		"no new records":       {9, actors.Status{Leader: 1}, time.Hour, 0, reason.Unspecified},
		"election in progress": {9, actors.Status{}, time.Hour, testElectionTimeout, reason.Unspecified},
		"catching up":          {4, actors.Status{Leader: 1}, replicaCatchUpTimeout, 0, reason.Unspecified},
	} {
		err := r.checkReplicaUsable(tc.offset, false, &tc.st, tc.waited, tc.leaderless)
		if tc.want == reason.Unspecified {
			if err != nil {
				t.Errorf("%s: checkReplicaUsable() = %v, want nil", name, err)
			}
			continue
		}
		wantReason(t, err, tc.want)
	}
}

// A read of committed records must keep waiting on an up-to-date replica, however long a
// transaction stays open. On a lagging replica the read must fail, so that the client tries another
// replica.
func TestCommittedReadWaitsForTransaction(t *testing.T) {
	t.Parallel()
	r := &readCursor{
		reader:                  newBroker(t, request.Config{}).Reader,
		replica:                 &dispatch.ReplicaHandle{},
		lastStableOffsetAtStart: 3,
		highWatermarkAtStart:    5,
	}

	err := r.checkReplicaUsable(3, true, &actors.Status{Leader: 1, LastStable: 3, HighWatermark: 5}, time.Hour, 0)
	if err != nil {
		t.Errorf("checkReplicaUsable(up-to-date replica with an open transaction) = %v, want nil", err)
	}

	wantReason(t,
		r.checkReplicaUsable(2, true, &actors.Status{Leader: 1, LastStable: 1, HighWatermark: 4}, time.Hour, 0),
		reason.NoLeader)
}

func TestReadQueriesLeaderOnlyWhenNeeded(t *testing.T) {
	to := int64(5)
	offset := func(o int64) *multiraftv1.ReadRequest {
		return &multiraftv1.ReadRequest{From: &multiraftv1.ReadRequest_Offset{Offset: o}, Follow: true}
	}
	start := func(follow bool, to *int64) *multiraftv1.ReadRequest {
		return &multiraftv1.ReadRequest{
			From:     &multiraftv1.ReadRequest_Position{Position: multiraftv1.Position_POSITION_START},
			Follow:   follow,
			ToOffset: to,
		}
	}

	for _, c := range []struct {
		what string
		req  *multiraftv1.ReadRequest
		high raftcore.Offset
		want bool
	}{
		{"an offset that is here, and what follows", offset(3), 5, false},
		{"an offset that is not here", offset(6), 5, true},
		{"the first offset of a replica without any", offset(0), 0, true},
		{"the start, up to an offset that is here", start(false, &to), 5, false},
		{"the start, up to one that is not", start(false, &to), 4, true},
		{"the start, up to the end", start(false, nil), 5, true},
		{"the start, and what follows: retention may have dropped what is here", start(true, nil), 5, true},
	} {
		if got := needsLeaderLogBounds(c.req, c.high); got != c.want {
			t.Errorf("needsLeaderLogBounds(%s) = %v, want %v", c.what, got, c.want)
		}
	}
}

func TestLogBoundsFailForUnknownRaftGroup(t *testing.T) {
	_, err := newBroker(t, request.Config{}).Reader.fetchLeaderLogBounds(t.Context(), 99, nil, 0)
	wantReason(t, err, reason.NotLeader)
}

// This fails to compile if the fields of GroupSummary change. They must not change, because external
// programs may use struct literals without field names.
var _ inspect.GroupSummary = struct {
	Group             raftcore.GroupID
	Leader            raftcore.NodeID
	Start, End, Bytes int64
}{}
