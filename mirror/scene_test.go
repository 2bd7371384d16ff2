package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/copier"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// scene is a migration of the topic "orders", with at most one copier.
type scene struct {
	t         *testing.T
	old, here *testCluster
	stop      func()
	// cfg is the configuration of the next promotion.
	cfg        PromoteConfig
	keepGroups []string // for the next resync
	pending    memoryPending
}

// withScene runs an integration test once the records "a" and "b" have been copied.
func withScene(t *testing.T, test func(s *scene)) {
	testkit.Integration(t)
	withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
		s := newScene(t, old, here)
		old.Produce("orders", "a", "b")
		s.run(copier.Config{})
		here.AwaitCopyOf(old, "orders")
		test(s)
	})
}

func newScene(t *testing.T, old, here *testCluster) *scene {
	return &scene{t: t, old: old, here: here, stop: func() {}, cfg: testPromoteConfig()}
}

func testPromoteConfig() PromoteConfig {
	return PromoteConfig{Quiet: 2 * time.Second, Timeout: 10 * time.Second, OnWait: func(string) {}}
}

// run replaces the copier.
func (s *scene) run(cfg copier.Config) {
	s.stop()
	s.stop = s.here.follow(s.old, cfg)
}

func (s *scene) wait(d time.Duration) { testkit.AdvanceClock(s.t, d) }

func (s *scene) promote() (*Promotion, error) {
	return Promote(s.t.Context(), s.here.withSource(s.old), s.cfg)
}

func (s *scene) mustPromote() *Promotion {
	s.t.Helper()
	result, err := s.promote()
	testkit.Must(s.t, err)
	return result
}

// wantRefusal checks that a promotion fails with all the texts, and changes no topic's state.
func (s *scene) wantRefusal(texts ...string) {
	s.t.Helper()
	before := s.promotedTopics()
	_, err := s.promote()
	for _, text := range texts {
		wantErrorWith(s.t, err, text)
	}

	if after := s.promotedTopics(); !slices.Equal(after, before) {
		s.t.Fatalf("promoted topics after a refusal = %v, want %v", after, before)
	}
}

func (s *scene) promotedTopics() (names []string) {
	for _, t := range s.status().GetTopics() {
		if t.GetPromoted() {
			names = append(names, t.GetName())
		}
	}
	return names
}

func (s *scene) status() *multiraftv1.ListMirrorsResponse {
	s.t.Helper()
	status, err := s.here.Mirrors().List(s.t.Context())
	testkit.Must(s.t, err)
	return status
}

// awaitFinding waits until the health report has a problem or a note with the text.
func (s *scene) awaitFinding(text string) {
	s.t.Helper()
	s.here.awaitStatus("health reports "+text, func(status *multiraftv1.ListMirrorsResponse) bool {
		return slices.ContainsFunc(slices.Concat(status.GetProblems(), status.GetNotes()),
			func(r *multiraftv1.HealthReason) bool {
				return strings.Contains(r.GetWhat()+r.GetWhy()+r.GetTry(), text)
			})
	})
}

// finish checks that the migration of "orders" can be completed.
func (s *scene) finish() {
	s.t.Helper()
	s.here.AwaitCopyOf(s.old, "orders")
	s.here.awaitNoProblem()
	s.mustPromote()
	s.here.Produce("orders", "writable")
}

// tryResync returns the offsets of the saved records of "orders".
func (s *scene) tryResync(confirm func(*ResyncPlan) error) (plan *ResyncPlan, saved []int64, err error) {
	plan, err = Resync(s.t.Context(), s.here.withSource(s.old), ResyncConfig{
		Topic:      "orders",
		KeepGroups: s.keepGroups,
		Save: func(_ uint32, r *client.Record) error {
			saved = append(saved, r.Offset)
			return nil
		},
		Confirm: confirm,
		Pending: &s.pending,
	})
	return plan, saved, err
}

func (s *scene) resync() (*ResyncPlan, []int64) {
	s.t.Helper()
	plan, saved, err := s.tryResync(func(*ResyncPlan) error { return nil })
	testkit.Must(s.t, err)
	return plan, saved
}

func (s *scene) force(topics ...string) *Promotion {
	s.t.Helper()
	result, err := ForcePromote(s.t.Context(), s.here.Client, PromoteConfig{Topics: topics})
	testkit.Must(s.t, err)
	return result
}

// diverge gives offset 2 of "orders" another record here than at the source.
func (s *scene) diverge() {
	s.stop()
	s.here.AddLostRecord(2)
	s.old.Produce("orders", "other", "later")
	s.run(copier.Config{})
}

// trim deletes the first record here, which the source keeps.
func (s *scene) trim() {
	testkit.Must(s.t, s.here.Mirrors().AdvanceLogStart(s.t.Context(), s.here.describe("orders").GetTopicId(), 0, 1))
}

func (s *scene) recreateSource() {
	_, err := s.old.DeleteTopic(s.t.Context(), "orders")
	testkit.Must(s.t, err)
	s.old.createTopic("orders", 2)
	s.old.Produce("orders", "x", "y", "z")
}

// eagerCompaction makes a source compact within seconds.
func eagerCompaction(tombstoneMillis int) map[string]string {
	return map[string]string{
		"cleanup.policy":        "compact,delete",
		"min.compaction.lag.ms": "0",
		"max.compaction.lag.ms": "1000",
		"delete.retention.ms":   fmt.Sprint(tombstoneMillis),
	}
}

// missTombstone deletes the key "a" while the copier is down, and starts it when the tombstone is gone.
func (s *scene) missTombstone() {
	s.expireUncopiedTombstone()
	s.run(copier.Config{})
}

func (s *scene) expireUncopiedTombstone() {
	s.old.configureOrders(eagerCompaction(1000))
	s.wait(copier.SettingsInterval + copier.RoundInterval)
	s.stop()

	s.old.put("a", nil)
	s.old.Produce("orders", "c")
	s.old.awaitRecordCount(2)
}

// reportVersion9 makes this cluster look like one whose upgrade is not finalized, until undo is called.
func (s *scene) reportVersion9() (undo func()) {
	return s.changeResponses(func(resp any) {
		if mirrors, ok := resp.(*multiraftv1.ListMirrorsResponse); ok {
			mirrors.ClusterVersion = 9
		}
	})
}

// changeResponses edits the responses of this cluster, until undo is called.
func (s *scene) changeResponses(change func(resp any)) (undo func()) {
	current := s.here.Client
	s.here.Client = s.here.Nodes.Client(client.Config{DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, req, resp any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
			options ...grpc.CallOption,
		) error {
			err := invoke(ctx, method, req, resp, conn, options...)
			change(resp)
			return err
		})}})
	return func() { s.here.Client = current }
}

// copyToOrders changes settings as a copier does, which also works on a following topic.
func (c *testCluster) copyToOrders(settings map[string]string) {
	c.t.Helper()
	testkit.Must(c.t, c.Mirrors().CopySettings(c.t.Context(), c.describe("orders").GetTopicId(), settings, nil))
}

// put appends one record to partition 0 of "orders".
func (c *testCluster) put(key string, value []byte) {
	c.t.Helper()
	_, err := c.AppendOnce(testkit.Context(c.t), "orders", 0, client.Record{Key: []byte(key), Value: value})
	testkit.Must(c.t, err)
}

// committed returns a consumer group's offset in partition 0 of "orders", or -1.
func (c *testCluster) committed(group string) int64 {
	c.t.Helper()
	desc, err := c.Mirrors().DescribeOffsets(c.t.Context(), group)
	if !errors.Is(err, client.UnknownConsumerGroup) {
		testkit.Must(c.t, err)
	}

	for _, p := range desc.GetPositions() {
		if p.GetTopic() == "orders" && p.GetPartition() == 0 && p.Committed != nil {
			return p.GetCommitted()
		}
	}
	return -1
}

func (c *testCluster) deleteGroup(group string) {
	c.t.Helper()
	if err := c.DeleteConsumerGroup(c.t.Context(), group); !errors.Is(err, client.UnknownConsumerGroup) {
		testkit.Must(c.t, err)
	}
}

func (c *testCluster) kafkaAdmin() *kadm.Client { return kadm.NewClient(c.withSource(c).Source.Client) }

// keepWriting appends to a topic every second, until stop is called.
func (c *testCluster) keepWriting(topic string) (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for async.Sleep(ctx, time.Second) {
			// A canceled append could still be stored after stop has returned.
			_, err := c.AppendOnce(c.t.Context(), topic, 0, client.Record{})
			if err != nil && c.t.Context().Err() == nil {
				c.t.Errorf("AppendOnce(%s) = %v, want nil", topic, err)
			}
		}
	}()

	stop = func() {
		cancel()
		<-done
	}
	c.t.Cleanup(stop)
	return stop
}

func patterns(t *testing.T, texts ...string) clusters.Patterns {
	t.Helper()
	all, err := clusters.CompilePatterns(texts)
	testkit.Must(t, err)
	return all
}

func wantText(t *testing.T, value any, text string) {
	t.Helper()
	if got := fmt.Sprintf("%+v", value); !strings.Contains(got, text) {
		t.Fatalf("result = %s, want one that contains %q", got, text)
	}
}
