package admin_test

import (
	"testing"

	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit/brokertest"
)

func deleteTopic(name string, now bool) *multiraftv1.DeleteTopicRequest {
	return &multiraftv1.DeleteTopicRequest{Topic: &multiraftv1.DeleteTopicRequest_Name{Name: name}, Now: now}
}

func undeleteTopic(name, newName string) *multiraftv1.UndeleteTopicRequest {
	return &multiraftv1.UndeleteTopicRequest{Topic: &multiraftv1.UndeleteTopicRequest_Name{Name: name},
		NewName: newName}
}

func alterTopic(name string, settings ...string) *multiraftv1.AlterTopicRequest {
	return &multiraftv1.AlterTopicRequest{
		Topic: &multiraftv1.AlterTopicRequest_Name{Name: name}, Settings: brokertest.Settings(settings...),
	}
}

func TestDeletedTopicCanBeUndeleted(t *testing.T) {
	brokertest.Run(t, brokertest.Options{}, func(t *testing.T, f *brokertest.Fixture) {
		id := f.CreateTopic("orders")
		resp, err := f.TopicAdmin.DeleteTopic(t.Context(), deleteTopic("orders", false))
		if _, isVisible := f.Meta().Topic(id); err != nil || resp.GetKeptMs() <= 0 || isVisible {
			t.Fatalf("DeleteTopic() = %v, %v, want a hidden topic that is kept", resp, err)
		}

		f.CreateTopic("orders")
		f.Want(reason.TopicExists)(f.TopicAdmin.UndeleteTopic(t.Context(), undeleteTopic("orders", "")))
		f.Must(f.TopicAdmin.UndeleteTopic(t.Context(), undeleteTopic("orders", "old")))
		if topic, _ := f.Meta().TopicByName("old"); topic.GetTopicId() != id {
			t.Errorf("undeleted topic = %v, want ID %d", topic, id)
		}
	})
}

func TestImmediateDeleteKeepsNothing(t *testing.T) {
	brokertest.Run(t, brokertest.Options{}, func(t *testing.T, f *brokertest.Fixture) {
		f.CreateTopic("orders")
		f.Must(f.TopicAdmin.DeleteTopic(t.Context(), deleteTopic("orders", true)))
		f.Want(reason.UnknownTopic)(f.TopicAdmin.UndeleteTopic(t.Context(), undeleteTopic("orders", "")))
	})
}

func TestUndeleteMovesACLsOnlyForTheirManager(t *testing.T) {
	for user, wantLeft := range map[string]uint32{brokertest.Admin: 0, "owner": 1} {
		brokertest.Run(t, brokertest.Options{}, func(t *testing.T, f *brokertest.Fixture) {
			f.CreateTopic("orders")
			f.Allow("reader", acl.Read, acl.Resource{Kind: acl.Topic, Name: "orders"})
			f.EnableAuthorization()
			f.Must(f.TopicAdmin.DeleteTopic(t.Context(), deleteTopic("orders", false)))

			resp, err := f.TopicAdmin.UndeleteTopic(f.As(user), undeleteTopic("orders", "old"))
			moved := uint32(len(f.Meta().Access().RulesOn("old")))
			if err != nil || resp.GetRulesLeft() != wantLeft || moved != 1-wantLeft {
				t.Errorf("UndeleteTopic() as %s = %v, %v and moved %d ACLs, want %d left", user, resp, err, moved,
					wantLeft)
			}
		})
	}
}

func TestKafkaConfigsChangeRetention(t *testing.T) {
	brokertest.Run(t, brokertest.Options{}, func(t *testing.T, f *brokertest.Fixture) {
		id := f.CreateTopic("orders", "retention.ms", "86400000")
		f.Must(f.TopicAdmin.AlterTopic(t.Context(),
			alterTopic("orders", "retention.ms", "3600000", "retention.bytes", "1000000000")))

		topic, _ := f.Meta().Topic(id)
		if c := topic.GetConfig(); c.GetRetentionMs() != 3_600_000 || c.GetRetentionBytes() != 1e9 {
			t.Errorf("config = %v, want a retention of one hour and 1 GB", c)
		}
	})
}

func TestRetentionChangeNeedsConfirmationOfLeaders(t *testing.T) {
	brokertest.Run(t, brokertest.Options{}, func(t *testing.T, f *brokertest.Fixture) {
		f.CreateTopic("orders")
		req := alterTopic("orders")
		req.RetentionMs = proto.Int64(3_600_000)

		f.Backend.PartitionsAreStalled.Store(true)
		f.Want(reason.OutcomeUnknown)(f.TopicAdmin.AlterTopic(t.Context(), req))
		f.Want(reason.OutcomeUnknown)(f.TopicAdmin.AlterTopic(t.Context(), req))

		f.Backend.PartitionsAreStalled.Store(false)
		f.Must(f.TopicAdmin.AlterTopic(t.Context(), req))
	})
}

func TestAlterTopicRejectsChangesWithoutEffect(t *testing.T) {
	brokertest.Run(t, brokertest.Options{}, func(t *testing.T, f *brokertest.Fixture) {
		f.CreateTopic("table", "cleanup.policy", "compact")
		f.Want(reason.InvalidArgument)(f.TopicAdmin.AlterTopic(t.Context(), alterTopic("table")))
		f.Want(reason.InvalidArgument)(f.TopicAdmin.AlterTopic(t.Context(), alterTopic("table", "retention", "1")))

		req := alterTopic("table")
		req.RetentionMs = proto.Int64(3_600_000)
		f.Want(reason.InvalidArgument)(f.TopicAdmin.AlterTopic(t.Context(), req))
	})
}
