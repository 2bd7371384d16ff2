package mirror

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/mirror/copier"
	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func numbered(prefix string, count int) (values []string) {
	for i := range count {
		values = append(values, fmt.Sprint(prefix, i))
	}
	return values
}

func (s *scene) wantDifference(plan *ResyncPlan, offset int64) {
	s.t.Helper()
	if !plan.CopiesAgain || len(plan.Differences) != 1 || plan.Differences[0].Offset != offset {
		s.t.Fatalf("Resync() = %+v, want one difference at offset %d", plan, offset)
	}
}

// Both clusters have many more records after the cut than the comparison of the last ones covers.
func TestResyncSavesFromFirstDifference(t *testing.T) {
	withScene(t, func(s *scene) {
		s.old.Produce("orders", numbered("common", 121)...)
		s.mustPromote()
		s.here.Produce("orders", numbered("lost", 500)...)
		s.old.Produce("orders", numbered("new", 600)...)

		s.old.commit("shared", 130)
		for group, offset := range map[string]int64{"shared": 600, "early": 100, "late": 400} {
			s.here.commit(group, offset)
		}

		replaced := s.here.describe("orders").GetTopicId()
		plan, saved := s.resync()
		s.wantDifference(plan, 123)
		wantText(s.t, plan.Notes, fmt.Sprint("mrctl topic delete --now --id ", replaced))
		if len(saved) != 500 || saved[0] != 123 {
			s.t.Errorf("saved %d records from offset %d, want 500 from 123", len(saved), saved[0])
		}

		s.finish()
		got := []int64{s.here.committed("shared"), s.here.committed("early"), s.here.committed("late")}
		if !slices.Equal(got, []int64{130, 100, 123}) {
			s.t.Errorf("offsets of shared, early and late = %v, want [130 100 123]", got)
		}
	})
}

func TestExistingNamesFirstDifference(t *testing.T) {
	withScene(t, func(s *scene) {
		s.mustPromote()
		s.here.Produce("orders", numbered("lost", 500)...)
		s.old.Produce("orders", numbered("new", 600)...)

		s.markReturned()
		s.run(copier.Config{Existing: true})
		s.awaitFinding("differ at offset 2")
	})
}

// markReturned records that the applications of "orders" are at the source again, so that a copier may
// make the topic follow it.
func (s *scene) markReturned() {
	cut := &multiraftv1.MirrorCut{TopicId: s.here.describe("orders").GetTopicId()}
	req := &multiraftv1.PromoteMirrorsRequest{Cuts: []*multiraftv1.MirrorCut{cut}, Returned: true}
	testkit.Must(s.t, s.here.Mirrors().Promote(s.t.Context(), req))
}

func TestRunRecordsFirstDifference(t *testing.T) {
	withScene(t, func(s *scene) {
		s.stop()
		for offset := range int64(40) {
			s.here.AddLostRecord(2 + offset)
		}
		s.old.Produce("orders", numbered("new", 50)...)

		s.run(copier.Config{})
		s.here.awaitProblem("orders has diverged", "differ at offset 2,")
	})
}

// The source has compacted away its own record at the offset of one that it never received.
func TestExistingRefusesCompactedDifference(t *testing.T) {
	withScene(t, func(s *scene) {
		s.old.configureOrders(eagerCompaction(3_600_000))
		s.mustPromote()
		s.here.Produce("orders", "only here")
		s.old.Produce("orders", "c", "c")
		s.old.awaitRecordCount(3)

		s.wantRefusal("after the cut")
		s.markReturned()
		s.run(copier.Config{Existing: true})
		s.awaitFinding("differ at offset 2")

		plan, saved := s.resync()
		s.wantDifference(plan, 2)
		if !slices.Equal(saved, []int64{2}) {
			s.t.Errorf("saved offsets = %v, want [2]", saved)
		}
		s.finish()
	})
}

func TestResyncRefusesNearlyFullDisk(t *testing.T) {
	withScene(t, func(s *scene) {
		s.diverge()
		s.awaitFinding("has diverged")

		addSpace := s.changeResponses(func(resp any) {
			if status, ok := resp.(*multiraftv1.NodeStatusResponse); ok {
				status.DiskBytes, status.DiskFreeBytes = 100<<30, 500<<20
			}
		})
		_, _, err := s.tryResync(func(*ResyncPlan) error { return errors.New("must not ask") })
		wantErrorWith(s.t, err, "a disk is nearly full")

		addSpace()
		s.resync()
		s.finish()
	})
}

func TestResyncKeepsTieredStorage(t *testing.T) {
	withScene(t, func(s *scene) {
		store, err := node.RemoteDirectory(s.t.TempDir())
		testkit.Must(s.t, err)
		s.here.restartWith(func(cfg *node.Config) { cfg.RemoteStorage = store })

		tiering := map[string]string{"remote.storage.enable": "true", "local.retention.ms": "60000"}
		s.here.Await("the topic is tiered", func() error {
			_, err := s.here.AlterTopicWith(s.t.Context(), "orders", client.TopicChange{Settings: tiering})
			return err
		})

		s.diverge()
		if plan, _ := s.resync(); !plan.CopiesAgain {
			s.t.Fatalf("the plan %+v keeps the topic", plan)
		}
		for name, want := range tiering {
			if got := s.here.settingOfOrders(name); got != want {
				s.t.Errorf("%s = %q after the resync, want %q", name, got, want)
			}
		}
	})
}

func TestResyncKeepsMovedGroup(t *testing.T) {
	withScene(t, func(s *scene) {
		s.old.commit("billing", 0)
		s.here.awaitGroupState(groupReady)
		s.here.commit("billing", 1)
		s.diverge()
		s.awaitFinding("has diverged")

		leave := s.here.join("billing")
		_, _, err := s.tryResync(func(*ResyncPlan) error { return errors.New("must not ask") })
		wantErrorWith(s.t, err, "stop them")
		leave()

		before := s.here.describe("orders").GetTopicId()
		declined := errors.New("declined")
		_, _, err = s.tryResync(func(*ResyncPlan) error { return declined })
		if !errors.Is(err, declined) || s.here.describe("orders").GetTopicId() != before {
			s.t.Fatalf("declined Resync() = %v, want that error and the same topic", err)
		}

		s.resync()
		s.finish()
		s.here.wantCommitted("billing", 1)
	})
}

func TestResyncAfterRehearsalDecidesOffsets(t *testing.T) {
	for _, hasTestRecords := range []bool{false, true} {
		t.Run(fmt.Sprint("records=", hasTestRecords), func(t *testing.T) {
			withScene(t, func(s *scene) {
				for _, group := range []string{"moved", "rehearsed", "kept"} {
					s.old.commit(group, 1)
				}
				elsewhere := &multiraftv1.OffsetToCommit{TopicId: s.old.describe("orders").GetTopicId(), Partition: 1}
				testkit.Must(s.t, s.old.CommitOffsets(s.t.Context(), "partial", elsewhere))
				s.here.commit("moved", 2)
				s.wait(time.Second)

				s.force()
				s.wait(time.Second)
				if hasTestRecords {
					s.here.Produce("orders", "test")
				}
				for _, group := range []string{"rehearsed", "kept", "partial", "local"} {
					s.here.commit(group, 2)
				}

				s.keepGroups = []string{"kpet"}
				_, _, err := s.tryResync(func(*ResyncPlan) error { return errors.New("must not ask") })
				wantErrorWith(s.t, err, `"kpet" has no offset`)

				s.keepGroups = []string{"kept"}
				s.resync()
				s.finish()
				wanted := map[string]int64{"moved": 2, "rehearsed": 1, "kept": 2, "partial": -1, "local": 2}
				for group, want := range wanted {
					if got := s.here.committed(group); got != want {
						s.t.Errorf("offset of %s = %d, want %d", group, got, want)
					}
				}
			})
		})
	}
}

// The copier still has the partition's position from before the promotion.
func TestResyncRightAfterPromotion(t *testing.T) {
	withScene(t, func(s *scene) {
		s.force()
		s.old.keepWriting("orders")
		if plan, _ := s.resync(); plan.CopiesAgain {
			s.t.Errorf("Resync() = %+v, want the topic kept", plan)
		}
		s.here.awaitNoProblem()
	})
}

func TestResyncStopsForProducer(t *testing.T) {
	withScene(t, func(s *scene) {
		s.mustPromote()
		_, _, err := s.tryResync(func(*ResyncPlan) error {
			s.here.Produce("orders", "not in the file")
			return nil
		})
		wantErrorWith(s.t, err, "producers are still writing")
		s.here.Produce("orders", "still writable")

		if _, saved := s.resync(); !slices.Equal(saved, []int64{2, 3}) {
			s.t.Errorf("saved offsets = %v, want [2 3]", saved)
		}
		s.finish()
	})
}

// The copier suspects a lost tombstone, but the source has only compacted a later value.
func TestResyncResolvesHarmlessGap(t *testing.T) {
	withScene(t, func(s *scene) {
		s.old.configureOrders(eagerCompaction(1000))
		s.wait(copier.SettingsInterval + copier.RoundInterval)
		s.stop()
		s.old.Produce("orders", "a", "a", "a")
		s.old.awaitRecordCount(2)

		s.run(copier.Config{})
		s.awaitFinding("before they were copied")
		if plan, _ := s.resync(); plan.CopiesAgain {
			s.t.Errorf("Resync() = %+v, want the topic kept", plan)
		}
		s.finish()
	})
}

func TestDeletedMirrorKeepsItsName(t *testing.T) {
	withScene(t, func(s *scene) {
		s.stop()
		_, err := s.here.DeleteTopic(s.t.Context(), "orders")
		testkit.Must(s.t, err)

		req := kmsg.NewPtrMetadataRequest()
		req.AllowAutoTopicCreation = true
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: new("orders")}, {Topic: new("control")}}
		resp, err := req.RequestWith(s.t.Context(), s.here.withSource(s.here).Source.Client)
		testkit.Must(s.t, err)
		for _, topic := range resp.Topics {
			if err := kerr.ErrorForCode(topic.ErrorCode); (err == nil) != (*topic.Topic == "control") {
				s.t.Errorf("auto-creation of %s = %v, want only control created", *topic.Topic, err)
			}
		}

		s.run(copier.Config{})
		s.finish()
	})
}

func TestExistingEmptyTopicMissesNothing(t *testing.T) {
	testkit.Integration(t)
	withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
		old.Produce("orders", "a", "b", "c")
		old.deleteRecords(2)
		here.createTopic("orders", 2)

		s := newScene(t, old, here)
		s.run(copier.Config{Existing: true})
		s.finish()
		if faults := s.status().GetTopics()[0].GetFaults(); len(faults) > 0 {
			t.Errorf("faults = %v, want none", faults)
		}
	})
}

func TestSkipGivesUpOnlyLargeRecords(t *testing.T) {
	withScene(t, func(s *scene) {
		s.limitMemory(smallMemoryBytes)
		s.old.allowLargeRecords()
		large := client.Record{Value: make([]byte, largeRecordBytes)}
		_, err := s.old.AppendOnce(s.t.Context(), "orders", 0, client.Record{}, large, large, client.Record{})
		testkit.Must(s.t, err)

		s.awaitFinding("offset 3 cannot be copied")
		if got := s.skip(); len(got) != 1 || got[0].From != 3 || got[0].To != 5 {
			s.t.Fatalf("Skip() = %+v, want the offsets 3 and 4", got)
		}

		s.here.awaitRecordCount(4)
		s.run(copier.Config{})
		s.awaitFinding("skipped records within the offsets 3 to 4")
		s.here.awaitNoProblem()

		_, err = Skip(s.t.Context(), s.here.withSource(s.old), "orders", nil)
		wantErrorWith(s.t, err, "no partition of topic orders has stopped")
		if plan, _ := s.resync(); plan.CopiesAgain {
			s.t.Errorf("Resync() after a skip = %+v, want the topic kept", plan)
		}
		wantText(s.t, s.mustPromote().Notes, "lacks skipped records")
	})
}

// A node with smallMemoryBytes accepts batches of up to 8 MiB, and so no record of largeRecordBytes.
const smallMemoryBytes, largeRecordBytes = 256 << 20, 9 << 20

func (c *testCluster) allowLargeRecords() {
	c.configureOrders(map[string]string{"max.message.bytes": "32000000"})
}

func (s *scene) limitMemory(bytes int64) {
	cfg := s.here.Nodes.Configs[1]
	cfg.MemoryBytes = bytes
	s.here.Nodes.Configs[1] = cfg
	s.here.Nodes.Stop(1)
	s.here.Nodes.Start(1)
	s.wait(2 * copier.RoundInterval)
}

func (s *scene) skip() []SkippedRange {
	s.t.Helper()
	skipped, err := Skip(s.t.Context(), s.here.withSource(s.old), "orders", func([]SkippedRange) error { return nil })
	testkit.Must(s.t, err)
	return skipped
}
