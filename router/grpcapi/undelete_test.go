package grpcapi

import (
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// undeleteCalls returns a call for each of the RPCs UndeleteTopic and KeepDeletedTopics. These RPCs
// require cluster version 6.
func (r *rpcErrorFixture) undeleteCalls() map[string]func() error {
	return map[string]func() error{
		"AdminService.UndeleteTopic": func() error {
			_, err := r.adminClient.UndeleteTopic(r.ctx, &multiraftv1.UndeleteTopicRequest{
				Topic: &multiraftv1.UndeleteTopicRequest_TopicId{TopicId: 99},
			})
			return err
		},
		"AdminService.KeepDeletedTopics": func() error {
			_, err := r.adminClient.KeepDeletedTopics(r.ctx, &multiraftv1.KeepDeletedTopicsRequest{KeepMs: 1000})
			return err
		},
	}
}

func (r *rpcErrorFixture) addUndeleteCases() {
	calls := r.undeleteCalls()
	undelete := calls["AdminService.UndeleteTopic"]
	r.addCase("AdminService.UndeleteTopic", reason.UnknownTopic, undelete)

	for rpc, call := range calls {
		r.addReplicaErrorCases(rpc, call)
	}

	r.addMetadataErrorCases("AdminService.UndeleteTopic", undelete, metadata.ErrTopicExists)
	r.addCase("AdminService.UndeleteTopic", reason.InvalidArgument, func() error {
		_, err := r.adminClient.UndeleteTopic(r.ctx, &multiraftv1.UndeleteTopicRequest{})
		return err
	})
	r.addCase("AdminService.UndeleteTopic", reason.UnknownTopic, func() error {
		_, err := r.adminClient.UndeleteTopic(r.ctx, &multiraftv1.UndeleteTopicRequest{
			Topic: &multiraftv1.UndeleteTopicRequest_Name{Name: "nobody"},
		})
		return err
	})

	r.addCase("AdminService.KeepDeletedTopics", reason.InvalidArgument, func() error {
		_, err := r.adminClient.KeepDeletedTopics(r.ctx, &multiraftv1.KeepDeletedTopicsRequest{KeepMs: -1})
		return err
	})
}

func TestUndeleteTopicRestoresRecords(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newSingleNode(t)
		ctx := testkit.Context(t)
		old := n.createTopic(ctx, "t", 1, 1)
		_, err := n.logClient.AppendOnce(ctx, &multiraftv1.AppendOnceRequest{
			Item: newAppendItem(1, old, 0, encodeBatch(t, recordbatch.None, "v")),
		})
		must(t, err)

		// Wait until the replica reports its new size, because DeleteTopic reads that size. The replica
		// updates it only after it has acknowledged the append.
		testkit.Eventually(t, "the replica's status includes the record", func() bool {
			topic, _ := n.core.Table().Meta.Topic(old)
			h, ok := n.core.Table().Replica(raftcore.GroupID(topic.GetPartitions()[0].GetGroupId()))
			return ok && h.Status.Load().Bytes > 0
		})

		byID := &multiraftv1.DeleteTopicRequest{Topic: &multiraftv1.DeleteTopicRequest_TopicId{TopicId: old}}
		resp, err := n.adminClient.DeleteTopic(ctx, byID)
		must(t, err)
		if resp.GetKeptMs() != metadata.UndeletePeriodMillisDefault || resp.GetWasDeleted() {
			t.Errorf("DeleteTopic() = %v, want kept_ms %d and was_deleted false",
				resp, metadata.UndeletePeriodMillisDefault)
		}

		again, err := n.adminClient.DeleteTopic(ctx, byID)
		must(t, err)
		if !again.GetWasDeleted() {
			t.Errorf("second DeleteTopic() = %v, want was_deleted true", again)
		}

		list, err := n.adminClient.ListDeletedTopics(ctx, &multiraftv1.ListDeletedTopicsRequest{})
		must(t, err)
		d := list.GetTopics()
		if len(d) != 1 || d[0].GetName() != "t" || d[0].GetTopicId() != old || d[0].GetRecordBytes() == 0 ||
			d[0].GetEndsMs() != d[0].GetDeletedMs()+list.GetKeepMs() {
			t.Errorf("ListDeletedTopics() = %v, want only topic t with ID %d, a nonzero size and ends_ms = "+
				"deleted_ms + keep_ms", list, old)
		}

		newer := n.createTopic(ctx, "t", 1, 1)
		byName := &multiraftv1.UndeleteTopicRequest{Topic: &multiraftv1.UndeleteTopicRequest_Name{Name: "t"}}
		_, err = n.adminClient.UndeleteTopic(ctx, byName)
		wantReason(t, err, reason.TopicExists)
		byName.NewName = "back"

		back, err := n.adminClient.UndeleteTopic(ctx, byName)
		must(t, err)
		if back.GetTopicId() != old || back.GetName() != "back" || !back.GetReady() || newer == old {
			t.Errorf(
				"UndeleteTopic() = %v, want ready topic \"back\" with ID %d, "+
					"distinct from the recreated topic's ID %d", back, old, newer)
		}

		desc, err := n.logClient.Describe(ctx, &multiraftv1.DescribeRequest{
			Topic:        &multiraftv1.DescribeRequest_Name{Name: "back"},
			Linearizable: true,
		})
		must(t, err)
		if desc.GetPartitions()[0].GetHighWatermark() != 1 {
			t.Errorf("Describe() of the undeleted topic = %v, want high watermark 1", desc)
		}

		now := &multiraftv1.DeleteTopicRequest{Topic: byID.GetTopic(), Now: true}
		_, err = n.adminClient.DeleteTopic(ctx, byID)
		must(t, err)
		_, err = n.adminClient.DeleteTopic(ctx, now)
		must(t, err)
		_, err = n.adminClient.UndeleteTopic(ctx, &multiraftv1.UndeleteTopicRequest{
			Topic: &multiraftv1.UndeleteTopicRequest_TopicId{TopicId: old},
		})
		wantReason(t, err, reason.UnknownTopic)
	})
}

func TestUndeleteTopicChecksACLs(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := newAuthFixture(t)
		_, err := g.adminClient.DeleteTopic(g.contextAs("root"), &multiraftv1.DeleteTopicRequest{
			Topic: &multiraftv1.DeleteTopicRequest_TopicId{TopicId: g.topicID},
		})
		must(t, err)
		testkit.Eventually(t, "this node knows", func() bool {
			_, waits := g.core.Table().Meta.DeletedTopic(g.topicID)
			return waits
		})

		undelete := func(user, as string) (*multiraftv1.UndeleteTopicResponse, error) {
			return g.adminClient.UndeleteTopic(g.contextAs(user), &multiraftv1.UndeleteTopicRequest{
				Topic:   &multiraftv1.UndeleteTopicRequest_TopicId{TopicId: g.topicID},
				NewName: as,
			})
		}

		_, err = undelete("ada", "")
		// The topic is hidden from user ada, who has no ACL for it.
		wantReason(t, err, reason.UnknownTopic)
		list, err := g.adminClient.ListDeletedTopics(g.contextAs("ada"), &multiraftv1.ListDeletedTopicsRequest{})
		must(t, err)
		if len(list.GetTopics()) != 0 {
			t.Errorf("ListDeletedTopics() as a user without ACLs = %v, want no topics", list)
		}

		g.changeACLs([]*multiraftv1.AccessRule{parseACL("delete topic:orders", false)}, nil)
		_, err = undelete("ada", "new")
		wantReason(t, err, reason.NotAllowed)
		g.changeACLs([]*multiraftv1.AccessRule{parseACL("create topic:new", false)}, nil)

		back, err := undelete("ada", "new")
		must(t, err)
		if back.GetName() != "new" || back.GetRulesLeft() != 1 {
			t.Errorf("UndeleteTopic() with a new name = %v, want name \"new\" and rules_left 1", back)
		}
	})
}
