package mirror

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/copier"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// The copier of "orders" has stopped, and the copier of "events" excludes the group "billing". That
// group needs its final offset in "orders", and must get none in "events".
func TestPromoteWithOneStoppedCopier(t *testing.T) {
	testkit.Integration(t)
	withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
		only := func(name string) clusters.Filter { return clusters.Filter{Include: patterns(t, name)} }
		old.Produce("orders", "a", "b")
		old.commit("billing", 1)

		stop := here.follow(old, copier.Config{Topics: only("orders")})
		here.awaitGroupState(multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_READY)
		stop()

		old.commit("billing", 2)
		old.createTopic("events", 1)
		old.Produce("events", "a")
		inEvents := &multiraftv1.OffsetToCommit{TopicId: old.describe("events").GetTopicId(), Offset: 1}
		for _, group := range []string{"audit", "billing"} {
			testkit.Must(t, old.CommitOffsets(t.Context(), group, inEvents))
		}

		here.follow(old, copier.Config{Topics: only("events"), Groups: only("audit")})
		here.awaitStatus("only audit is reported", func(s *multiraftv1.ListMirrorsResponse) bool {
			return len(s.GetGroups()) == 1 && s.GetGroups()[0].GetGroup() == "audit"
		})

		_, err := here.promote(old)
		testkit.Must(t, err)

		billing, err := here.DescribeConsumerGroup(t.Context(), "billing")
		testkit.Must(t, err)
		for _, p := range billing.GetPositions() {
			if p.GetTopic() != "orders" {
				t.Fatalf("billing has the position %v, want positions only in orders", p)
			}
		}
		here.wantCommitted("billing", 2)
	})
}

func TestPromoteKeepsFilterOfStoppedCopier(t *testing.T) {
	withScene(t, func(s *scene) {
		s.run(copier.Config{Groups: clusters.Filter{Exclude: patterns(t, "test-.*")}})
		s.wait(copier.RoundInterval)
		s.stop()
		s.wait(time.Minute)

		for _, group := range []string{"billing", "test-1", "audit"} {
			s.old.commit(group, 1)
		}
		s.cfg.Groups.Exclude = patterns(t, "audit")
		wantText(t, s.mustPromote().Notes, `"audit" "test-1"`)

		got := []int64{s.here.committed("billing"), s.here.committed("test-1"), s.here.committed("audit")}
		if !slices.Equal(got, []int64{1, -1, -1}) {
			s.t.Errorf("offsets of billing, test-1 and audit = %v, want only the first", got)
		}
	})
}

func TestPromoteRefusesSecondAttempt(t *testing.T) {
	withScene(t, func(s *scene) {
		s.old.configureOrders(map[string]string{"cleanup.policy": "compact"})
		s.mustPromote()
		s.here.Produce("orders", "rehearsal")
		s.stop()
		s.here.goBack(s.old, 1, 0)
		s.old.Produce("orders", "newer")

		s.wantRefusal("has gone back to the source", "--existing")
		checked, err := Check(s.t.Context(), s.here.withSource(s.old), CheckConfig{})
		testkit.Must(s.t, err)
		wantFinding(s.t, checked.Problems, "--existing")

		s.run(copier.Config{Existing: true})
		s.finish()
		if !s.here.describe("orders").GetCompacting() {
			s.t.Error("compaction is off after the second promotion, want on")
		}
	})
}

// goBackWithChangedGroups leaves a topic without records after the cut, whose consumer groups had
// moved, and have changed at the source since.
func (s *scene) goBackWithChangedGroups() {
	s.old.commit("rewound", 1)
	s.here.commit("rewound", 2)
	s.here.commit("deleted", 2)
	s.mustPromote()
	s.stop()
	s.here.goBack(s.old, 0, 0)

	s.old.commit("rewound", 0)
	s.old.deleteGroup("deleted")
	s.wantRefusal("has gone back to the source", safety.FollowAgain.For("orders"))
}

func (s *scene) finishWithGroupsOfSource() {
	s.run(copier.Config{})
	s.finish()
	if got := []int64{s.here.committed("rewound"), s.here.committed("deleted")}; !slices.Equal(got, []int64{0, -1}) {
		s.t.Errorf("offsets of the rewound and the deleted group = %v, want [0 -1]", got)
	}
}

func TestForcedPromotionAfterBackStaysUnsafe(t *testing.T) {
	withScene(t, func(s *scene) {
		s.goBackWithChangedGroups()
		s.force()
		s.wantRefusal("was promoted by force")
	})
}

func TestPromoteRefusesOffsetBeyondSource(t *testing.T) {
	withScene(t, func(s *scene) {
		s.old.commit("billing", 1)
		s.here.commit("billing", 1000)
		s.wantRefusal(safety.ReplaceOffsets.For("billing"))
	})
}

func TestResetKeepsProgressInPromotedTopic(t *testing.T) {
	withScene(t, func(s *scene) {
		s.old.commit("billing", 1)
		s.mustPromote()
		s.here.commit("billing", 2)

		s.cfg.ResetGroups = []string{"billing"}
		s.mustPromote()
		s.here.wantCommitted("billing", 2)
	})
}

// commitInTransaction leaves the transaction "app" open, with an offset in "orders".
func (c *testCluster) commitInTransaction(group string, offset int64) {
	producer := c.withSource(c).Source.Client

	session := kmsg.NewPtrInitProducerIDRequest()
	session.TransactionalID, session.TransactionTimeoutMillis = new("app"), 30_000
	id, err := session.RequestWith(c.t.Context(), producer)
	testkit.Must(c.t, errors.Join(err, kerr.ErrorForCode(id.ErrorCode)))

	commit := kmsg.NewPtrTxnOffsetCommitRequest()
	commit.TransactionalID, commit.Group = "app", group
	commit.ProducerID, commit.ProducerEpoch = id.ProducerID, id.ProducerEpoch
	commit.Topics = []kmsg.TxnOffsetCommitRequestTopic{{
		Topic:      "orders",
		Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}},
	}}
	resp, err := commit.RequestWith(c.t.Context(), producer)
	testkit.Must(c.t, err)
	testkit.Must(c.t, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
}

func TestPromoteWaitsForPendingOffset(t *testing.T) {
	withScene(t, func(s *scene) {
		s.old.commit("billing", 1)
		s.old.createTopic("events", 1)
		s.here.AwaitCopyOf(s.old, "events")
		s.old.commitInTransaction("billing", 2)

		s.wait(2 * copier.RoundInterval)
		if groups := s.status().GetGroups(); len(groups) != 1 || groups[0].GetState() == groupReady {
			s.t.Errorf("groups = %v, want one that is not ready", groups)
		}

		s.cfg.Topics = []string{"events"}
		s.mustPromote()

		s.cfg.Topics = nil
		s.wantRefusal("billing", "UNSTABLE_OFFSET_COMMIT")
		s.wait(time.Minute) // the transaction times out
		s.mustPromote()
	})
}

func TestPromoteCopiesLastChanges(t *testing.T) {
	withScene(t, func(s *scene) {
		s.old.commit("replayed", 2)
		s.here.awaitGroupState(groupReady)
		s.stop()

		s.old.deleteGroup("replayed")
		s.old.deleteRecords(1)
		s.old.configureOrders(map[string]string{"retention.ms": "7200000"})
		s.mustPromote()

		topic := s.here.describe("orders")
		got := []int64{s.here.committed("replayed"), topic.GetPartitions()[0].GetLogStart(), topic.GetRetentionMs()}
		if !slices.Equal(got, []int64{-1, 1, 7200000}) {
			s.t.Errorf("offset, log start and retention = %v, want [-1 1 7200000]", got)
		}
	})
}

func TestPromoteHoldsRetention(t *testing.T) {
	withScene(t, func(s *scene) {
		// As in Kafka's active segment, the source keeps records beyond this limit.
		s.stop()
		s.here.copyToOrders(map[string]string{"retention.ms": "5000"})
		s.force()

		s.here.Produce("orders", "new")
		s.wait(time.Minute)
		if got := s.here.firstPartition().GetLogStart(); got != 0 {
			s.t.Fatalf("log start a minute after the promotion = %d, want 0", got)
		}

		s.here.configureOrders(map[string]string{"retention.ms": "4000"})
		testkit.Eventually(s.t, "a lower limit ends the hold", func() bool {
			return s.here.firstPartition().GetLogStart() == 3
		})
	})
}

func TestPromoteRefusesIncompleteCopy(t *testing.T) {
	for text, cause := range map[string]func(*scene){
		"lacks its oldest records": func(s *scene) {
			s.trim()
		},
		"may keep keys that the source has deleted": func(s *scene) {
			s.missTombstone()
			s.awaitFinding("before they were copied")
			s.run(copier.Config{})
		},
		"source topic taken is not mirrored": func(s *scene) {
			s.here.createTopic("taken", 1)
			s.old.createTopic("taken", 1)
		},
		"source topic late is not mirrored": func(s *scene) {
			s.stop()
			s.old.createTopic("late", 1)
		},
	} {
		t.Run(text, func(t *testing.T) {
			withScene(t, func(s *scene) {
				cause(s)
				s.wantRefusal(text)

				result, err := ForcePromoteWithSource(s.t.Context(), s.here.withSource(s.old), s.cfg)
				testkit.Must(s.t, err)
				wantText(s.t, result.Obstacles, text)
				s.here.Produce("orders", "writable")
			})
		})
	}
}

func TestPromoteNamesGroupsAtSource(t *testing.T) {
	withScene(t, func(s *scene) {
		s.old.commit("billing", 1)
		s.old.join("billing")
		wantText(s.t, s.mustPromote().Notes, "billing still has members at the source")
	})
}

// join adds a member to a consumer group that reads "orders", and commits nothing.
func (c *testCluster) join(group string) (leave func()) {
	member, err := kgo.NewClient(kgo.SeedBrokers(c.Nodes.Configs[1].KafkaAddrs...),
		kgo.Dialer(testkit.NetworkOf(c.t).DialContext),
		kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())
	testkit.Must(c.t, err)
	c.t.Cleanup(member.Close)

	testkit.Eventually(c.t, "the member has joined", func() bool {
		desc, err := c.Mirrors().DescribeOffsets(c.t.Context(), group)
		return err == nil && len(desc.GetMembers()) > 0 && len(desc.GetMembers()[0].GetPartitions()) > 0
	})
	return member.Close
}

func TestPromoteDryRunListsAllObstacles(t *testing.T) {
	withScene(t, func(s *scene) {
		for _, topic := range []string{"busy", "held", "taken"} {
			if topic == "taken" {
				s.here.createTopic(topic, 1)
			}
			s.old.createTopic(topic, 1)
		}
		s.old.keepWriting("busy")
		s.old.beginTransaction("held", "open")
		s.wait(2 * copier.RoundInterval)

		s.stop()
		s.old.commit("billing", 1)
		s.old.configureOrders(map[string]string{"retention.ms": "7200000"})
		s.cfg.DryRun = true
		result := s.mustPromote()
		for _, text := range []string{"busy is still being written", "held waits for an open transaction",
			"taken is not mirrored"} {
			wantText(s.t, result.Obstacles, text)
		}

		retention := s.here.describe("orders").GetRetentionMs()
		if s.promotedTopics() != nil || s.here.committed("billing") != -1 || retention == 7200000 {
			s.t.Error("the dry run has changed this cluster")
		}
	})
}

func TestPromoteEndsAtTimeout(t *testing.T) {
	for _, extends := range []bool{false, true} {
		t.Run(fmt.Sprint("extends=", extends), func(t *testing.T) {
			withScene(t, func(s *scene) {
				s.old.keepWriting("orders")
				s.cfg.ExtendsTimeout = extends

				start := time.Now()
				s.wantRefusal("orders is still being written")
				if took := time.Since(start); took > s.cfg.Quiet+s.cfg.Timeout+time.Second {
					s.t.Errorf("Promote() took %v on the fake clock, want the quiet period and the timeout", took)
				}
			})
		})
	}
}

func TestOperationalTopicsAreExcluded(t *testing.T) {
	withScene(t, func(s *scene) {
		s.run(copier.Config{Topics: clusters.Filter{Include: patterns(t, ".*", "heartbeats")}})
		for _, topic := range []string{"__amazon_msk_canary", "heartbeats", "device.heartbeats"} {
			s.old.createTopic(topic, 1)
		}
		s.old.keepWriting("__amazon_msk_canary")
		s.here.AwaitCopyOf(s.old, "heartbeats")

		// A topic that is mirrored already stays mirrored.
		s.run(copier.Config{})
		s.old.Produce("heartbeats", "later")
		s.here.AwaitCopyOf(s.old, "heartbeats")
		s.here.awaitStatus("the canary is listed", func(status *multiraftv1.ListMirrorsResponse) bool {
			return slices.Equal(status.GetExcludedTopics(), []string{"__amazon_msk_canary"})
		})

		wantText(s.t, s.mustPromote().Notes, "__amazon_msk_canary")
		if got := s.promotedTopics(); !slices.Equal(got, []string{"device.heartbeats", "heartbeats", "orders"}) {
			s.t.Errorf("promoted topics = %v, want all but the canary", got)
		}
	})
}

func TestFilterMatchesWholeName(t *testing.T) {
	f := clusters.Filter{Include: patterns(t, "a|ab", "x.*"), Exclude: patterns(t, "xy")}
	for name, want := range map[string]bool{"a": true, "ab": true, "abc": false, "": false, "xy": false, "xyz": true} {
		if got := f.Matches(name); got != want {
			t.Errorf("Matches(%q) = %v, want %v", name, got, want)
		}
	}
}

func TestFollowingTopicRefusesChanges(t *testing.T) {
	withScene(t, func(s *scene) {
		ctx, admin := s.t.Context(), s.here.kafkaAdmin()
		var offsets kadm.Offsets
		offsets.AddOffset("orders", 0, 1, -1)
		deleted, err := admin.DeleteRecords(ctx, offsets)
		if err = errors.Join(err, deleted.Error()); !errors.Is(err, kerr.PolicyViolation) {
			s.t.Errorf("DeleteRecords() = %v, want POLICY_VIOLATION", err)
		}

		added, err := admin.UpdatePartitions(ctx, 3, "orders")
		wantErrorWith(s.t, errors.Join(err, added.Error()), "INVALID_PARTITIONS")
		_, _, err = s.here.AddPartitions(ctx, "orders", 3)
		wantErrorWith(s.t, err, "is a mirror")

		for _, change := range []client.TopicChange{
			{Settings: map[string]string{"cleanup.policy": "compact"}},
			{Retention: client.RetentionChange{Age: new(time.Hour)}},
		} {
			_, err = s.here.AlterTopicWith(ctx, "orders", change)
			wantErrorWith(s.t, err, "is a mirror")
		}
		s.here.configureOrders(map[string]string{"cleanup.policy": "delete", "flush.ms": "5"})

		// The remedy of these errors is to make the change at the source, or after the promotion.
		_, _, err = s.old.AddPartitions(ctx, "orders", 3)
		testkit.Must(s.t, err)
		s.finish()
		s.here.configureOrders(map[string]string{"retention.ms": "-1"})

		err = s.here.Mirrors().CopySettings(ctx, s.here.describe("orders").GetTopicId(),
			map[string]string{"retention.ms": "1"}, nil)
		wantErrorWith(s.t, err, "has been promoted")
	})
}

func TestPromoteWaitsForCoordinators(t *testing.T) {
	withScene(t, func(s *scene) {
		s.old.editKafkaResponses(func(resp kmsg.Response) {
			if resp, ok := resp.(*kmsg.MetadataResponse); ok && len(resp.Topics) > 0 {
				resp.Topics = append(resp.Topics, kmsg.MetadataResponseTopic{
					Topic:      new(source.OffsetsTopic),
					IsInternal: true,
					Partitions: []kmsg.MetadataResponseTopicPartition{
						{Partition: 0, Leader: 1}, {Partition: 1, Leader: -1},
					},
				})
			}
		})

		c := s.here.withSource(s.old)
		meta, err := c.Source.Metadata(s.t.Context(), 0)
		testkit.Must(s.t, err)
		mirrors := s.status()
		found := newInspector(c, clusters.Filter{}, clusters.Omissions{}, 0).
			inspect(s.t.Context(), meta, mirrors, mirrors.GetTopics())
		wantText(s.t, found.risks().Obstacles(), "a group coordinator is down: topic __consumer_offsets, partition 1")
	})
}
