package mirror

import (
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/copier"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestBackFixesWork(t *testing.T) {
	runFixCases(t, startOpenCluster, map[string]func(*scene){
		"missing partitions": func(s *scene) {
			s.migrateAndWrite()
			_, _, err := s.old.AddPartitions(s.t.Context(), "orders", 3)
			testkit.Must(s.t, err)
			s.here.wantBackError(s.old, "the source has 3 partitions; add the missing ones here first")

			_, _, err = s.here.AddPartitions(s.t.Context(), "orders", 3)
			testkit.Must(s.t, err)
			s.finishBack()
		},
		"diverged": func(s *scene) {
			s.old.createTopic("events", 1)
			s.run(copier.Config{})
			s.here.AwaitCopyOf(s.old, "events")
			s.here.AwaitCopyOf(s.old, "orders")
			s.diverge()
			s.awaitFinding(safety.Resync.For("orders"))
			s.stop()
			s.force()
			s.here.Produce("events", "new")
			s.here.wantBackError(s.old, "name the other topics")

			_, err := Back(s.t.Context(), s.here.withSource(s.old), []string{"events"})
			testkit.Must(s.t, err)
			s.old.AwaitCopyOf(s.here, "events")
		},
		"open transaction": func(s *scene) {
			s.migrateAndWrite()
			end := s.here.beginTransaction("orders", "open")
			s.here.wantBackError(s.old, safety.EndLocalTransaction.For("orders"))
			end(kgo.TryCommit)
			s.finishBack()
		},
		"producers": func(s *scene) {
			s.migrateAndWrite()
			stop := s.here.keepWriting("orders")
			s.here.wantBackError(s.old, "stop them, and run the command again")
			stop()
			s.finishBack()
		},
		"members here": func(s *scene) {
			s.migrateAndWrite()
			s.here.commit("billing", 3)
			leave := s.here.join("billing")
			problem := s.wantFix(s.runBack().Problems, "run the command again")
			wantText(s.t, problem, "members in this cluster, which must be stopped")

			leave()
			s.finishBack()
			s.old.wantCommitted("billing", 3)
		},
		"coordinator down": func(s *scene) {
			s.returnWithout(withLeaderlessOffsetsTopic,
				"a group coordinator is down: topic __consumer_offsets, partition 0")
		},
		"coordinator down, offsets topic hidden": func(s *scene) {
			s.returnWithout(withoutCoordinator, "a group coordinator of the source does not respond")
		},
		"coordinator refuses connections": func(s *scene) {
			s.migrateAndWrite()
			s.here.commit("billing", 3)
			stopped := netip.MustParseAddrPort(testkit.ReserveAddr(s.t))
			startBroker := s.old.editKafkaResponses(func(resp kmsg.Response) {
				if resp, ok := resp.(*kmsg.MetadataResponse); ok {
					resp.Brokers = append(resp.Brokers, kmsg.MetadataResponseBroker{
						NodeID: 2, Host: stopped.Addr().String(), Port: int32(stopped.Port()),
					})
				}
			})
			_, err := Back(s.t.Context(), s.here.withSource(s.old), nil)
			wantErrorWith(s.t, err, "make sure that all its brokers are running")

			startBroker()
			s.finishBack()
			s.old.wantCommitted("billing", 3)
		},
		"higher offsets": func(s *scene) {
			s.migrateAndWrite()
			s.here.commit("billing", 1)
			s.old.commit("billing", 2)
			s.wantFix(s.runBack().Notes, "kafka-consumer-groups.sh --reset-offsets")

			var offsets kadm.Offsets
			offsets.AddOffset("orders", 0, 1, -1)
			testkit.Must(s.t, s.old.kafkaAdmin().CommitAllOffsets(s.t.Context(), "billing", offsets))
			s.wantSolved(s.runBack().Findings, "higher committed offsets")
			s.old.wantCommitted("billing", 1)
		},
		"settings at the source": func(s *scene) {
			s.old.configureOrders(map[string]string{"message.timestamp.type": "LogAppendTime"})
			s.old.runKafkaConfigs(s.suspendCompaction().Fix)
			s.resync()
			s.wantSolved(s.runCheck(CheckConfig{}).Findings, "suspends compaction")

			for name, want := range map[string]string{
				topicsetting.MinCompactionLagMs: "0",
				topicsetting.MaxCompactionLagMs: "1000",
				"message.timestamp.type":        "LogAppendTime",
			} {
				if got := s.old.settingOfOrders(name); got != want {
					s.t.Errorf("%s at the source = %s, want %s", name, got, want)
				}
			}
		},
		"suspended compaction": func(s *scene) {
			s.suspendCompaction()
			s.old.runKafkaConfigs(s.wantFix(s.runCheck(CheckConfig{}).Notes, "--delete-config").Fix)
			s.resync()
			s.wantSolved(s.runCheck(CheckConfig{}).Findings, "suspends compaction")

			s.run(copier.Config{})
			s.finish()
			if got := s.here.settingOfOrders(topicsetting.MinCompactionLagMs); got != "0" {
				s.t.Errorf("%s after the second migration = %s, want 0", topicsetting.MinCompactionLagMs, got)
			}
		},
		"cleanup here": func(s *scene) {
			s.old.configureOrders(eagerCompaction(3_600_000))
			s.migrateAndWrite()
			s.here.Produce("orders", "c")
			s.here.commit("billing", 4)
			s.wantFix(s.runBack().Notes, "turn them on with mrctl topic alter")

			testkit.Must(s.t, s.here.SetCompaction(s.t.Context(), "orders", true))
			s.here.Produce("orders", "c")
			s.here.awaitRecordCount(3)
			s.here.configureOrders(map[string]string{"retention.ms": "1000"})
			s.here.awaitRecordCount(0)
		},
		"pending offset": func(s *scene) {
			s.migrateAndWrite()
			s.here.commitInTransaction("billing", 2)
			s.here.wantBackError(s.old, "mrctl txn abort app")

			testkit.Must(s.t, s.here.AbortTransaction(s.t.Context(), "app"))
			s.finishBack()
		},
		"expired tombstones": func(s *scene) {
			s.old.configureOrders(eagerCompaction(3_600_000))
			s.migrateAndWrite()
			s.here.endHold()
			s.here.configureOrders(eagerCompaction(1))
			s.here.put("a", nil)
			s.wait(copier.RoundInterval)
			s.here.Produce("orders", "d")
			s.here.awaitRecordCount(3)

			result := s.runBack()
			s.wantFix(result.Problems, "produce a tombstone at the source for each extra key")
			s.old.put("a", nil)
			s.wantFix(s.runBack().Problems, "which reports this every time")

			s.old.runKafkaConfigs(s.wantFix(result.Notes, "kafka-configs.sh").Fix)
			s.old.awaitRecordCount(4)
			if got := s.old.ordersWithoutOffsets(); string(got[0].Key) != "b" || got[3].Value != nil {
				s.t.Errorf("records at the source = %v, want only a tombstone for the key a", got)
			}
		},
		"queue": func(s *scene) {
			s.old.createQueue("jobs")
			s.migrateAndWrite()
			s.wantFix(s.runBack().Notes, "kafka-share-groups.sh --reset-offsets --to-latest --execute")

			ends := map[uint32]int64{0: s.old.firstPartition().GetHighWatermark()}
			toLatest := &multiraftv1.ResetQueueRequest{Group: "jobs", Topic: "orders", Offsets: ends}
			testkit.Must(s.t, s.old.Queues().Reset(s.t.Context(), toLatest))
			s.old.Produce("orders", "new")
			resp, err := s.old.Queues().Receive(s.t.Context(),
				&multiraftv1.ReceiveRequest{Group: "jobs", MaxRecords: 10, WaitMs: 5000})
			if got := resp.GetRecords(); err != nil || len(got) != 1 || !strings.Contains(got[0].String(), `"new"`) {
				s.t.Errorf("Receive() = %v, %v, want only the new job", resp, err)
			}
		},
		"return not recorded": func(s *scene) {
			s.here = startWithAuthorization(s.t, client.Allow(copierUser, "all", "topic:*"),
				client.Allow(copierUser, "describe", "cluster"), client.Allow(copierUser, "describe", "group:*"))
			s.migrateAndWrite()
			s.here.commit("billing", 3)

			restricted := s.here.Nodes.Client(client.Config{User: copierUser, Password: testPassword})
			pair := clusters.NewPair(s.here.withSource(s.old).Source.Client, restricted)
			result, err := Back(s.t.Context(), pair, nil)
			testkit.Must(s.t, err)
			s.wantFix(result.Notes, "resync each topic before a second attempt")

			s.old.commit("billing", 1)
			s.resync()
			s.run(copier.Config{})
			s.finish()
			s.here.wantCommitted("billing", 1)
		},
		// The source lists a group only once its coordinator is back, which can be during the call.
		"unlisted group keeps its offset": func(s *scene) {
			s.migrateAndWrite()
			s.here.commit("billing", 1)
			s.old.commit("billing", 2)

			var omitted atomic.Int64
			s.old.editKafkaResponses(func(resp kmsg.Response) {
				if resp, ok := resp.(*kmsg.ListGroupsResponse); ok {
					omitted.Add(int64(len(resp.Groups)))
					resp.Groups = nil
				}
			})
			s.finishBack()
			s.old.wantCommitted("billing", 2)
			if omitted.Load() == 0 {
				s.t.Error("no listing omitted the group")
			}
		},
	})
}

func TestCutoverFixesWork(t *testing.T) {
	runFixCases(t, startOpenCluster, map[string]func(*scene){
		// A new partition starts the quiet period again.
		"quiet period": func(s *scene) {
			s.run(copier.Config{})
			s.here.AwaitCopyOf(s.old, "orders")
			s.cfg.Quiet, s.cfg.Timeout = 30*time.Second, 2*time.Second
			s.addPartitionsSoon(3)
			s.wantRefusal("the source must stay unchanged for 30s", "raise --timeout")

			s.cfg.Timeout = time.Minute
			s.addPartitionsSoon(4)
			s.mustPromote()
			s.here.AwaitCopyOf(s.old, "orders")
		},
		"source down during the wait": func(s *scene) {
			s.run(copier.Config{})
			s.here.AwaitCopyOf(s.old, "orders")
			s.cfg.Timeout = time.Minute
			stopSource := sync.OnceFunc(func() { s.old.Nodes.Stop(1) })
			s.cfg.OnWait = func(string) { stopSource() }
			s.wantRefusal("the clusters cannot be inspected", safety.FixCause.For(""))

			s.old.Nodes.Start(1)
			s.finish()
		},
		"group on both sides": func(s *scene) {
			s.old.commit("billing", 1)
			leave := s.old.join("billing")
			s.run(copier.Config{})
			s.finish()
			s.here.commit("billing", 3)
			s.awaitFinding("To rewind it in a promoted topic, use mrctl consumer reset")

			s.here.commit("billing", 1) // the request that mrctl consumer reset sends
			leave()
			s.here.awaitGroupState(groupMoved)
			s.wait(2 * copier.RoundInterval)
			s.here.wantCommitted("billing", 1)
			if notes := s.status().GetNotes(); len(notes) > 0 {
				s.t.Errorf("notes = %v, want none", notes)
			}
		},
	})
}

// migrateAndWrite promotes "orders", stops the copier, and appends the record "c" here.
func (s *scene) migrateAndWrite() {
	s.run(copier.Config{})
	s.here.AwaitCopyOf(s.old, "orders")
	s.stop()
	s.mustPromote()
	s.here.Produce("orders", "c")
}

func (s *scene) runBack() *BackResult {
	s.t.Helper()
	result, err := Back(s.t.Context(), s.here.withSource(s.old), nil)
	testkit.Must(s.t, err)
	return result
}

// finishBack checks that all records of "orders" go back without a problem.
func (s *scene) finishBack() {
	s.t.Helper()
	if problems := s.runBack().Problems; len(problems) > 0 {
		s.t.Fatalf("problems = %v, want none", problems)
	}
	s.old.wantOrders(s.here.ordersWithoutOffsets())
}

// returnWithout goes back while the source lacks a group coordinator, and again when it has one.
func (s *scene) returnWithout(coordinator func(kmsg.Response), wantCause string) {
	s.migrateAndWrite()
	s.here.commit("billing", 3)
	startBroker := s.old.editKafkaResponses(coordinator)
	wantText(s.t, s.wantFix(s.runBack().Problems, "run the command again"), wantCause)

	startBroker()
	s.finishBack()
	s.old.wantCommitted("billing", 3)
}

// suspendCompaction goes back to a compacted topic, and returns the note on its settings.
func (s *scene) suspendCompaction() Finding {
	s.old.configureOrders(eagerCompaction(3_600_000))
	s.migrateAndWrite()
	note := s.wantFix(s.runBack().Notes, "after the last mrctl mirror back, run kafka-configs.sh")
	s.wantFix(s.runCheck(CheckConfig{}).Notes, "restore the settings with the command that mrctl mirror back printed")
	return note
}

// addPartitionsSoon raises the source's number of partitions 5 s from now.
func (s *scene) addPartitionsSoon(count uint32) {
	timer := time.AfterFunc(5*time.Second, func() {
		if _, _, err := s.old.AddPartitions(s.t.Context(), "orders", count); err != nil {
			s.t.Errorf("AddPartitions(orders) = %v, want nil", err)
		}
	})
	s.t.Cleanup(func() { timer.Stop() })
}
