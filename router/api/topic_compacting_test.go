package api

import (
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// The broker must reject the request itself. If it proposed the command, this build's state machine
// would reject it and that of an older build would accept it.
func TestCreateWithCompactingNeedsUpgrade(t *testing.T) {
	t.Parallel()
	n := newSingleNode(t)
	n.raiseVersionAndWait(raftcore.Version7)
	_, err := n.adminClient.CreateTopic(testkit.Context(t), &multiraftv1.CreateTopicRequest{Name: "t", Partitions: 1, Replicas: 1, RequestId: make([]byte, 16),
		Settings: []*multiraftv1.TopicSetting{{Name: "cleanup.policy", Value: new("compact")}}, Compacting: new(true)})
	wantReason(t, err, reason.UpgradeIncomplete)
}
