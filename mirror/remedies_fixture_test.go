package mirror

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/copier"
	"github.com/multiraftd/multiraftd/mirror/source"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/mirrortest"
)

// runFixCases runs each case in a new scene without a copier. Its source has the topic "orders"
// with the records "a" and "b", and is created by start.
func runFixCases(t *testing.T, start func(*testing.T) *testCluster, cases map[string]func(*scene)) {
	testkit.Integration(t)
	t.Parallel()
	for name, test := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testkit.WithFakeClockUpTo(t, 30*time.Minute, func(t *testing.T) {
				s := newScene(t, start(t), startOpenCluster(t))
				s.old.createTopic("orders", 2)
				s.old.Produce("orders", "a", "b")
				test(s)
			})
		})
	}
}

func startOpenCluster(t *testing.T) *testCluster { return startTestCluster(t, 1) }

func startRestrictedCluster(t *testing.T) *testCluster { return startWithAuthorization(t) }

// asCopierUser opens the clients with the permissions that copierUser has at the source.
func (s *scene) asCopierUser() *clusters.Pair {
	cfg := source.Config{Dial: testkit.NetworkOf(s.t).Dial, Brokers: s.old.Nodes.Configs[1].KafkaAddrs}
	if s.old.dial != nil {
		cfg.Dial = s.old.dial
	}

	kafka, err := cfg.Open(kgo.SASL(scram.Auth{User: copierUser, Pass: testPassword}.AsSha256Mechanism()))
	testkit.Must(s.t, err)
	s.t.Cleanup(kafka.Close)
	return clusters.NewPair(kafka, s.here.Client)
}

func (s *scene) checkWith(pair *clusters.Pair, cfg CheckConfig) *CheckResult {
	s.t.Helper()
	result, err := Check(s.t.Context(), pair, cfg)
	testkit.Must(s.t, err)
	return result
}

func (s *scene) runCheck(cfg CheckConfig) *CheckResult {
	s.t.Helper()
	return s.checkWith(s.here.withSource(s.old), cfg)
}

// wantFix returns the finding whose fix contains the text.
func (s *scene) wantFix(findings []Finding, text string) Finding {
	s.t.Helper()
	i := slices.IndexFunc(findings, func(f Finding) bool { return strings.Contains(f.Fix, text) })
	if i < 0 {
		s.t.Fatalf("findings = %v, want one whose fix contains %q", findings, text)
	}
	return findings[i]
}

// wantSolved checks that there is no problem, and no note with the text.
func (s *scene) wantSolved(f Findings, text string) {
	s.t.Helper()
	if len(f.Problems) > 0 || strings.Contains(fmt.Sprint(f.Notes), text) {
		s.t.Fatalf("findings = %+v, want no problem, and no note that contains %q", f, text)
	}
}

func (c *testCluster) restartWith(change func(*node.Config)) {
	cfg := c.Nodes.Configs[1]
	change(&cfg)
	c.Nodes.Configs[1] = cfg
	c.Nodes.Stop(1)
	c.Nodes.Start(1)
	testkit.AdvanceClock(c.t, 2*copier.RoundInterval)
}

func (c *testCluster) settingOfOrders(name string) string {
	for _, setting := range c.describe("orders").GetSettings() {
		if setting.GetName() == name {
			return setting.GetValue()
		}
	}
	return ""
}

var kafkaConfigsCommand = regexp.MustCompile(
	`kafka-configs\.sh --bootstrap-server HOST:PORT --alter --topic (\S+) --(add|delete)-config '?([^' ]+)'?$`)

// runKafkaConfigs sends the request of the kafka-configs.sh command at the end of a fix.
func (c *testCluster) runKafkaConfigs(fix string) {
	c.t.Helper()
	match := kafkaConfigsCommand.FindStringSubmatch(fix)
	if match == nil {
		c.t.Fatalf("fix = %q, want one that ends with a kafka-configs.sh command", fix)
	}

	var changes []kadm.AlterConfig
	for item := range strings.SplitSeq(match[3], ",") {
		name, value, _ := strings.Cut(item, "=")
		change := kadm.AlterConfig{Name: name, Value: &value}
		if match[2] == "delete" {
			change = kadm.AlterConfig{Name: name, Op: kadm.DeleteConfig}
		}
		changes = append(changes, change)
	}

	responses, err := c.kafkaAdmin().AlterTopicConfigs(c.t.Context(), changes, match[1])
	testkit.Must(c.t, err)
	testkit.Must(c.t, responses[0].Err)
}

// editKafkaResponses changes the responses to Kafka clients that are opened before undo is called.
// It gives the cluster states that only Kafka has.
func (c *testCluster) editKafkaResponses(edit func(kmsg.Response)) (undo func()) {
	c.dial = func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := testkit.NetworkOf(c.t).Dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		return &editingConn{Conn: conn, edit: edit}, nil
	}
	return func() { c.dial = nil }
}

// editingConn requires that each Write holds one request.
type editingConn struct {
	net.Conn
	edit    func(kmsg.Response)
	pending sync.Map // an empty kmsg.Response for each correlation ID
	unread  bytes.Buffer
}

func (c *editingConn) Write(p []byte) (int, error) {
	header := kbin.Reader{Src: p[4:]}
	resp := kmsg.ResponseForKey(header.Int16())
	resp.SetVersion(header.Int16())
	c.pending.Store(header.Int32(), resp)
	return c.Conn.Write(p)
}

func (c *editingConn) Read(p []byte) (int, error) {
	if c.unread.Len() > 0 {
		return c.unread.Read(p)
	}

	frame := mirrortest.ReadKafkaFrame(c.Conn)
	if frame == nil {
		return 0, io.EOF
	}

	body := kbin.Reader{Src: frame}
	pending, _ := c.pending.LoadAndDelete(body.Int32())
	if resp := pending.(kmsg.Response); resp.Key() != kmsg.ApiVersions.Int16() { // its format is negotiated
		if resp.IsFlexible() {
			kmsg.SkipTags(&body)
		}
		if err := resp.ReadFrom(body.Src); err != nil {
			return 0, err
		}

		c.edit(resp)
		frame = resp.AppendTo(slices.Clone(frame[:len(frame)-len(body.Src)]))
	}

	c.unread.Write(kbin.AppendBytes(nil, frame))
	return c.unread.Read(p)
}

// withoutCoordinator edits a response as if the broker of all consumer groups were down.
func withoutCoordinator(resp kmsg.Response) {
	switch resp := resp.(type) {
	case *kmsg.ListGroupsResponse:
		resp.Groups = nil
	case *kmsg.FindCoordinatorResponse:
		for i := range resp.Coordinators {
			resp.Coordinators[i].ErrorCode = kerr.CoordinatorNotAvailable.Code
		}
	}
}

// withLeaderlessOffsetsTopic is withoutCoordinator for a user who may describe the offsets topic.
func withLeaderlessOffsetsTopic(resp kmsg.Response) {
	withoutCoordinator(resp)
	if resp, ok := resp.(*kmsg.MetadataResponse); ok && len(resp.Topics) > 0 {
		resp.Topics = append(resp.Topics, kmsg.MetadataResponseTopic{
			Topic:      new(source.OffsetsTopic),
			IsInternal: true,
			Partitions: []kmsg.MetadataResponseTopicPartition{{Leader: -1}},
		})
	}
}

// rewriteResponses replaces a text by one of the same length in all that the source sends.
func (s *scene) rewriteResponses(from, to string) {
	var count atomic.Int64
	s.old.dial = func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := testkit.NetworkOf(s.t).Dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		return &rewritingConn{conn, []byte(from), []byte(to), &count}, nil
	}

	s.run(copier.Config{})
	s.t.Cleanup(func() {
		if count.Load() == 0 {
			s.t.Errorf("no response contained %q", from)
		}
	})
}

type rewritingConn struct {
	net.Conn
	from, to []byte
	count    *atomic.Int64
}

func (c *rewritingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.count.Add(int64(bytes.Count(p[:n], c.from)))
	copy(p, bytes.ReplaceAll(p[:n], c.from, c.to))
	return n, err
}
