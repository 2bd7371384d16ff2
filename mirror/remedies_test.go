package mirror

import (
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/copier"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// remedyCases causes the situation that prints each remedy, and then follows it. A case is named after
// the remedy's constant, and there is one for each alternative in the remedy.
var remedyCases = map[string]func(s *scene){
	"Resync/diverged": func(s *scene) {
		s.diverge()
		s.wantAdvice(safety.Resync)
		s.resync()
		s.finish()
	},
	"Resync/shorter source": func(s *scene) {
		s.stop()
		s.here.AddLostRecord(2)
		s.run(copier.Config{})
		s.wantAdvice(safety.Resync)
		s.resync()
		s.finish()
	},
	"Resync/trimmed": func(s *scene) {
		s.trim()
		s.run(copier.Config{})
		s.wantAdvice(safety.Resync)
		s.resync()
		s.finish()
	},
	"Resync/tombstone": func(s *scene) {
		s.missTombstone()
		s.wantAdvice(safety.Resync)
		s.resync()
		s.finish()
	},
	"Resync/tombstone, then a higher retention": func(s *scene) {
		s.expireUncopiedTombstone()
		s.old.configureOrders(eagerCompaction(86_400_000))
		s.run(copier.Config{})
		s.wantAdvice(safety.Resync)
		s.resync()
		s.finish()
	},
	"Resync/extra partitions": func(s *scene) {
		testkit.Must(s.t, s.here.Mirrors().AddPartitions(s.t.Context(), s.here.describe("orders").GetTopicId(), 3))
		s.wantAdvice(safety.Resync)
		s.resync()
		s.finish()
	},
	"ResyncOrKeep/resync": func(s *scene) {
		s.here.commit("billing", 2)
		s.recreateSource()
		s.wantAdvice(safety.ResyncOrKeep)
		s.resync()
		s.finish()
		s.here.wantCommitted("billing", 0)
	},
	"ResyncOrKeep/keep": func(s *scene) {
		s.recreateSource()
		s.wantAdvice(safety.ResyncOrKeep)
		s.force("orders")
		s.here.Produce("orders", "writable")
		s.here.awaitRecordCount(3)
	},
	"FollowAgain/resync": func(s *scene) {
		s.takeName("unrelated")
		s.resync()
		s.finish()
	},
	"FollowAgain/existing": func(s *scene) {
		s.takeName()
		s.run(copier.Config{Existing: true})
		s.finish()
	},
	"FollowAgain/forced": func(s *scene) {
		s.old.commit("billing", 2)
		s.here.awaitGroupState(groupReady)
		s.force()
		s.old.commit("billing", 0)
		s.wantRefusal("was promoted by force", safety.FollowAgain.For("orders"))
		s.resync()
		s.finish()
		s.here.wantCommitted("billing", 0)
	},
	"FollowAgain/exclude": func(s *scene) {
		s.takeName("unrelated")
		s.exclude("orders")
	},
	"FollowAgainOrMove/resync": func(s *scene) {
		s.writeAfterPromotion()
		s.resync()
		s.finish()
	},
	"FollowAgainOrMove/exclude": func(s *scene) {
		s.writeAfterPromotion()
		s.exclude("orders")
	},
	"CheckSource": func(s *scene) {
		s.stop()
		s.old = startTestCluster(s.t, 1)
		s.old.createTopic("orders", 2)
		s.old.Produce("orders", "rebuilt")
		s.run(copier.Config{})

		s.cfg.Topics = []string{"orders"}
		s.wantAdvice(safety.CheckSource)
		s.resync()
		s.finish()
	},
	"KeepOrDelete/keep": func(s *scene) {
		s.deleteSource()
		s.force("orders")
		s.here.awaitNoProblem()
		s.here.Produce("orders", "writable")
	},
	"KeepOrDelete/delete": func(s *scene) {
		s.deleteSource()
		s.deleteHere()
		s.here.awaitNoProblem()
	},
	"RaiseTombstoneRetention": func(s *scene) {
		end := s.old.beginTransaction("orders", "delays the copy")
		s.old.configureOrders(eagerCompaction(20_000))
		s.awaitFinding(safety.RaiseTombstoneRetention.For("orders"))
		s.old.configureOrders(eagerCompaction(3_600_000))
		s.here.awaitNoProblem()
		end(kgo.TryCommit)
		s.finish()
	},
	"StartCopier/start": func(s *scene) {
		s.stop()
		s.old.Produce("orders", "c")
		s.wantAdvice(safety.StartCopier)
		s.run(copier.Config{})
		s.finish()
	},
	"StartCopier/force": func(s *scene) {
		s.stop()
		s.old.Nodes.Stop(1)
		s.awaitFinding(safety.StartCopier.For("orders"))
		s.force("orders")
		s.here.Produce("orders", "writable")
	},
	"AwaitCopier": func(s *scene) {
		s.run(copier.Config{BytesPerSecond: 3000})
		for range 30 {
			s.old.Produce("orders", strings.Repeat("x", 1000))
		}
		s.wantRefusal(safety.AwaitCopier.For("orders"))
		s.finish()
	},
	"AwaitComparison": func(s *scene) {
		s.compactUncopiedValue()
		s.run(copier.Config{})
		s.awaitFinding(safety.AwaitComparison.For("orders"))
		s.stop()
		s.wantRefusal(safety.AwaitComparison.For("orders"))

		id := s.here.describe("orders").GetTopicId()
		s.run(copier.Config{})
		s.mustPromote()
		if got := s.status().GetTopics()[0]; got.GetTopicId() != id || len(got.GetFaults()) > 0 {
			s.t.Errorf("topic after the comparison = %v, want the same one without faults", got)
		}
	},
	"FollowAgain/after back": func(s *scene) {
		s.goBackWithChangedGroups()
		s.resync()
		s.finishWithGroupsOfSource()
	},
	"FollowAgain/existing after back": func(s *scene) {
		s.goBackWithChangedGroups()
		s.run(copier.Config{Existing: true})
		s.here.awaitGroupState(groupReady)
		s.wantRefusal(safety.ReplaceOffsets.For("deleted"))
		s.cfg.ResetGroups = []string{"deleted"}
		s.finishWithGroupsOfSource()
	},
	"CopyOrExclude/copy": func(s *scene) {
		s.addLateTopic()
		s.run(copier.Config{})
		s.finish()
	},
	"CopyOrExclude/exclude": func(s *scene) {
		s.addLateTopic()
		s.cfg.ExcludeTopics = patterns(s.t, "late")
		s.mustPromote()
	},
	"StopProducers/stop": func(s *scene) {
		stop := s.old.keepWriting("orders")
		s.wantRefusal(safety.StopProducers.For("orders"))
		stop()
		s.finish()
	},
	"StopProducers/exclude": func(s *scene) {
		s.old.keepWriting("orders")
		s.wantRefusal(safety.StopProducers.For("orders"))
		s.exclude("orders")
	},
	"EndTransaction/end": func(s *scene) {
		end := s.old.beginTransaction("orders", "open")
		s.wantAdvice(safety.EndTransaction)
		end(kgo.TryAbort)
		s.finish()
	},
	"EndTransaction/exclude": func(s *scene) {
		s.old.beginTransaction("orders", "open")
		s.wantAdvice(safety.EndTransaction)
		s.exclude("orders")
	},
	"EndLocalTransaction": func(s *scene) {
		s.mustPromote()
		end := s.here.beginTransaction("orders", "open")
		_, _, err := s.tryResync(nil)
		wantErrorWith(s.t, err, safety.EndLocalTransaction.For("orders"))
		end(kgo.TryCommit)
		s.resync()
		s.finish()
	},
	"FixCause": func(s *scene) {
		s.old.Nodes.Stop(1)
		s.awaitFinding(safety.FixCause.For("orders"))
		s.old.Nodes.Start(1)
		s.finish()
	},
	"SkipRecords/skip": func(s *scene) {
		s.corruptBatch()
		if got := s.skip(); len(got) != 1 || got[0].From != 2 || got[0].To != 4 {
			s.t.Fatalf("Skip() = %+v, want the offsets 2 and 3", got)
		}
		s.here.awaitRecordCount(3)
		s.mustPromote()
	},
	"SkipRecords/exclude": func(s *scene) {
		s.corruptBatch()
		s.exclude("orders")
	},
	"RaiseLimitOrSkip": func(s *scene) {
		s.limitMemory(smallMemoryBytes)
		s.old.allowLargeRecords()
		s.old.put("large", make([]byte, largeRecordBytes))
		s.wantAdvice(safety.RaiseLimitOrSkip)
		s.limitMemory(2 * smallMemoryBytes)
		s.finish()
	},
	"ChangeSource/change": func(s *scene) {
		s.useUnknownCodec()
		s.old.configureOrders(map[string]string{"compression.type": "producer"})
		s.finish()
	},
	"ChangeSource/exclude": func(s *scene) {
		s.useUnknownCodec()
		s.exclude("orders")
	},
	"ReplaceOffsets/replace": func(s *scene) {
		s.fallBehindSource()
		s.cfg.ResetGroups = []string{"billing"}
		s.finish()
		s.here.wantCommitted("billing", 2)
	},
	"ReplaceOffsets/keep": func(s *scene) {
		s.fallBehindSource()
		s.cfg.Groups.Exclude = patterns(s.t, "billing")
		s.finish()
		s.here.wantCommitted("billing", 1)
	},
	"AdvanceOrExclude/advance": func(s *scene) {
		s.rewindAfterPromotion()
		s.cfg.ResetGroups = []string{"billing"}
		s.mustPromote()
		s.here.wantCommitted("billing", 2)
	},
	"AdvanceOrExclude/exclude": func(s *scene) {
		s.rewindAfterPromotion()
		s.old.createTopic("events", 1)
		s.here.AwaitCopyOf(s.old, "events")
		s.cfg.ExcludeTopics = patterns(s.t, "orders")
		s.mustPromote()
		s.here.Produce("events", "writable")
		s.here.wantCommitted("billing", 1)
	},
	"FixOrExcludeGroup/fix": func(s *scene) {
		s.takeGroupName()
		testkit.Must(s.t, s.here.Queues().Delete(s.t.Context(), "billing"))
		s.finish()
		s.here.wantCommitted("billing", 1)
	},
	"FixOrExcludeGroup/exclude": func(s *scene) {
		s.takeGroupName()
		s.cfg.Groups.Exclude = patterns(s.t, "billing")
		s.mustPromote()
	},
	"FixOrOmitQueue/fix": func(s *scene) {
		s.takeQueueName()
		s.here.deleteGroup("jobs")
		s.finish()
		s.here.wantJobs("jobs", "a", "b", "writable")
	},
	"FixOrOmitQueue/exclude": func(s *scene) {
		s.takeQueueName()
		s.cfg.Groups.Exclude = patterns(s.t, "jobs")
		s.mustPromote()
	},
	"FixOrOmitQueue/omit": func(s *scene) {
		s.takeQueueName()
		s.cfg.Omissions.NoQueues = true
		s.mustPromote()
	},
	"CopyOrOmitQueue/copy": func(s *scene) {
		s.createOwnQueue()
		s.run(copier.Config{})
		s.finish()
		s.here.wantJobs("jobs", "a", "b", "writable")
	},
	"CopyOrOmitQueue/omit": func(s *scene) {
		s.createOwnQueue()
		s.cfg.Omissions.NoQueues = true
		s.finish()
		s.here.wantJobs("jobs", "writable")
	},
	"ChangeOrOmitSettings/change": func(s *scene) {
		s.useCustomStrategy()
		s.old.configureOrders(map[string]string{topicsetting.ValueSubjectStrategy: "TopicNameStrategy"})
		s.mustPromote()
	},
	"ChangeOrOmitSettings/omit": func(s *scene) {
		s.useCustomStrategy()
		s.cfg.Omissions.NoSettings = true
		s.mustPromote()
	},
	"NameGroups/start": func(s *scene) {
		cfg := s.loseGroupFilter()
		s.run(cfg)
		s.wait(2 * copier.RoundInterval)
		s.finish()
		s.here.wantCommitted("billing", 1)
	},
	"NameGroups/name": func(s *scene) {
		s.loseGroupFilter()
		s.cfg.Groups.Include = patterns(s.t, "billing")
		s.mustPromote()
		s.here.wantCommitted("billing", 1)
	},
	"Finalize": func(s *scene) {
		finalize := s.reportVersion9()
		s.wantRefusal("the cluster has version 9", "mrctl cluster finalize")
		finalize()
		s.finish()
	},
}

func TestRemediesWork(t *testing.T) {
	t.Parallel()
	for name, test := range remedyCases {
		t.Run(name, func(t *testing.T) { withScene(t, test) })
	}
}

func TestPermissionRemediesWork(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, 30*time.Minute, func(t *testing.T) {
		old := startWithAuthorization(t, client.Allow(copierUser, "describe", "topic:*"),
			client.Allow(copierUser, "describe", "cluster"))
		here := startWithAuthorization(t, client.Allow(copierUser, "alter", "cluster"),
			client.Allow(copierUser, "describe", "topic:*"), client.Allow(copierUser, "describe", "group:*"))
		old.createTopic("orders", 1)
		old.Produce("orders", "a")
		here.followAsCopierUser(old, clusters.Filter{})

		s := newScene(t, old, here)
		s.awaitFinding(safety.GrantAtSource.For("orders"))
		old.addACLs(client.Allow(copierUser, "read", "topic:orders"),
			client.Allow(copierUser, "describe-configs", "topic:orders"))

		s.awaitFinding(safety.GrantHere.For("orders"))
		here.addACLs(client.Allow(copierUser, "all", "topic:orders"))
		here.AwaitCopyOf(old, "orders")
		here.awaitNoProblem()
	})
}

func TestEveryRemedyHasCase(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "../internal/safety/remedy.go", nil, 0)
	testkit.Must(t, err)

	// TestPermissionRemediesWork and TestHiddenCoordinatorRemediesWork run these.
	tested := []string{"GrantAtSource", "GrantHere", "ShowCoordinators"}
	for name := range remedyCases {
		remedy, _, _ := strings.Cut(name, "/")
		tested = append(tested, remedy)
	}

	ast.Inspect(file, func(n ast.Node) bool {
		if constant, ok := n.(*ast.ValueSpec); ok && len(constant.Values) > 0 &&
			!slices.Contains(tested, constant.Names[0].Name) {
			t.Errorf("remedy %s has no case in remedyCases", constant.Names[0].Name)
		}
		return true
	})
}

// wantAdvice checks that the health report and a promotion both print a remedy for "orders".
func (s *scene) wantAdvice(remedy safety.Remedy) {
	s.t.Helper()
	if remedy != safety.CheckSource { // a copier leaves the topics of other clusters alone
		s.awaitFinding(remedy.For("orders"))
	}
	s.wantRefusal(remedy.For("orders"))
}

// exclude checks that another topic can be migrated once the copier and the promotion leave one out.
func (s *scene) exclude(topic string) {
	s.t.Helper()
	s.cfg.ExcludeTopics = patterns(s.t, topic)
	s.run(copier.Config{Topics: clusters.Filter{Exclude: s.cfg.ExcludeTopics}})
	s.old.createTopic("other", 1)
	s.here.AwaitCopyOf(s.old, "other")
	s.mustPromote()
	s.here.Produce("other", "writable")
}

func (s *scene) deleteHere() {
	_, err := s.here.DeleteTopic(s.t.Context(), "orders")
	testkit.Must(s.t, err)
}

func (s *scene) deleteSource() {
	_, err := s.old.DeleteTopic(s.t.Context(), "orders")
	testkit.Must(s.t, err)
	s.wantAdvice(safety.KeepOrDelete)
}

// takeName replaces the copy by an ordinary topic.
func (s *scene) takeName(values ...string) {
	s.stop()
	s.deleteHere()
	s.here.createTopic("orders", 2)
	for _, v := range values {
		s.here.Produce("orders", v)
	}

	s.run(copier.Config{})
	s.awaitFinding(safety.FollowAgain.For("orders"))
}

func (s *scene) writeAfterPromotion() {
	s.mustPromote()
	s.old.Produce("orders", "late")
	s.wantAdvice(safety.FollowAgainOrMove)
}

func (s *scene) addLateTopic() {
	s.stop()
	s.old.createTopic("late", 1)
	s.wantRefusal(safety.CopyOrExclude.For("late"))
}

func (s *scene) fallBehindSource() {
	s.here.commit("billing", 1)
	s.old.commit("billing", 2)
	s.awaitFinding(safety.ReplaceOffsets.For("billing"))
	s.wantRefusal(safety.ReplaceOffsets.For("billing"))
}

func (s *scene) takeGroupName() {
	_, err := s.here.Queues().Create(s.t.Context(), "billing", []string{"orders"}, nil)
	testkit.Must(s.t, err)
	s.old.commit("billing", 1)
	s.awaitFinding(safety.FixOrExcludeGroup.For("billing"))
	s.wantRefusal(safety.FixOrExcludeGroup.For("billing"))
}

// loseGroupFilter runs and stops a copier whose filter is too large to be stored.
func (s *scene) loseGroupFilter() copier.Config {
	names := append(numbered("some-group-", 300), "billing")
	cfg := copier.Config{Groups: clusters.Filter{Include: patterns(s.t, names...)}}
	s.run(cfg)
	s.here.awaitStatus("the filter is gone", func(status *multiraftv1.ListMirrorsResponse) bool {
		return status.GetTopics()[0].GetSource().GetSelection().GetGroups() == nil
	})

	s.stop()
	s.wait(5 * copier.RoundInterval)
	s.old.commit("billing", 1)
	s.wantRefusal(safety.NameGroups.For(""))
	return cfg
}

func (s *scene) corruptBatch() {
	s.rewriteResponses("intact", "broken")
	s.old.Produce("orders", "intact", "c")
	s.old.Produce("orders", "d")
	s.wantAdvice(safety.SkipRecords)
}

func (s *scene) useUnknownCodec() {
	s.rewriteResponses("snappy", "brotli")
	s.old.configureOrders(map[string]string{"compression.type": "snappy"})
	s.wantAdvice(safety.ChangeSource)
}

func (s *scene) rewindAfterPromotion() {
	s.old.commit("billing", 2)
	s.mustPromote()
	s.here.commit("billing", 1)
	s.wantRefusal(safety.AdvanceOrExclude.For("billing"))
}
