package transport

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/multiraftd/multiraftd/internal/lineage"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	typeAppend         = raftv1.MessageType_MESSAGE_TYPE_APPEND
	typeAppendResponse = raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE
	typeVote           = raftv1.MessageType_MESSAGE_TYPE_VOTE
	typeHeartbeat      = raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT
	typeHeartbeatResp  = raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT_RESPONSE
)

// newEnvelope returns a Raft message for the given Raft group. Tests identify messages by their log
// index.
func newEnvelope(t raftv1.MessageType, group, index uint64, dataBytes int) *raftv1.Envelope {
	e := &raftv1.Envelope{GroupId: group, FromReplica: 1, ToReplica: 2, Type: t, Term: 3, Index: index}
	if dataBytes > 0 {
		e.Entries = []*raftv1.LogEntry{{Term: 3, Index: index + 1, Data: make([]byte, dataBytes)}}
	}
	return e
}

func newHeartbeat(group, commit uint64, context string) *raftv1.Envelope {
	e := newEnvelope(typeHeartbeat, group, 0, 0)
	e.Commit = commit
	e.Context = []byte(context)
	return e
}

func testIdentity(node, start uint64, boot string) Identity {
	b := make([]byte, bootIDBytes)
	copy(b, boot)
	return Identity{
		ClusterID:   "cluster-a",
		DataDirID:   "store-" + string(rune('0'+node)),
		NodeID:      node,
		BootHistory: lineage.Start{Number: start, ID: b},
	}
}
