package api

import (
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// Before cluster version 8, a node must reject a CreateTopic request that sets the Compacting
// field, and must not propose it to Raft. Otherwise the metadata replicas could diverge: this build
// would reject the command, and an older build would accept it.
func TestCreateCompactedTopicNeedsUpgrade(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newSingleNode(t)
		n.raiseVersionAndWait(raftcore.Version7)
		_, err := n.adminClient.CreateTopic(testkit.Context(t), &multiraftv1.CreateTopicRequest{
			Name:       "t",
			Partitions: 1,
			Replicas:   1,
			RequestId:  make([]byte, 16),
			Settings:   []*multiraftv1.TopicSetting{{Name: "cleanup.policy", Value: new("compact")}},
			Compacting: new(true),
		})
		wantReason(t, err, reason.UpgradeIncomplete)
	})
}
