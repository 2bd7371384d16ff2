package node

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node/internal/metrics"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// scrapeBytesMax bounds the size of a /metrics response, regardless of the number of Raft groups.
const scrapeBytesMax = 512 << 10

// expectedRaftGroupCount is the number of Raft groups on the node: 1,000 partitions, 16 consumer
// group coordinators and the metadata Raft group.
const expectedRaftGroupCount = 1000 + 16 + 1

// startNodeWith1000Partitions starts a node that hosts 1,000 partitions.
func startNodeWith1000Partitions(t testing.TB) *Node {
	t.Helper()
	n := startNode(t)
	c, err := dialClient(t, client.Config{Addrs: []string{n.ClientAddr()}})
	must(t, err)

	_, ready, err := c.CreateTopic(t.Context(), "wide", 1000, 1)
	if err != nil || !ready {
		t.Fatalf("CreateTopic(1000 partitions) = ready %v, %v, want a ready topic", ready, err)
	}

	must(t, c.Close())
	testkit.Eventually(t, "the node hosts the coordinators too", func() bool {
		return len(n.core.Table().Groups()) == expectedRaftGroupCount
	})
	return n
}

func TestMetricsOutputSizeAndLint(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()

	var text string
	testkit.WithFakeClock(t, func(t *testing.T) {
		_, text = httpGetFromNode(t, startNodeWith1000Partitions(t), "/metrics")
	})

	samples := strings.Count(text, "\n") - strings.Count(text, "\n#")
	t.Logf("%d groups: %d bytes, %d samples", expectedRaftGroupCount, len(text), samples)
	if len(text) > scrapeBytesMax {
		t.Errorf("GET /metrics returned %d bytes, want at most %d", len(text), scrapeBytesMax)
	}
	if got := strings.Count(text, "\nmultiraft_group_term{"); got != raftGroupSeriesMax {
		t.Errorf("%d groups have series, want %d", got, raftGroupSeriesMax)
	}

	want := fmt.Sprintf("\nmultiraft_groups_without_series %d\n", expectedRaftGroupCount-raftGroupSeriesMax)
	if !strings.Contains(text, want) {
		t.Errorf("/metrics does not contain %q", want)
	}

	problems, err := promlint.New(strings.NewReader(text)).Lint()
	must(t, err)
	for _, p := range problems {
		if strings.HasPrefix(p.Metric, metrics.Prefix) {
			t.Errorf("promlint rejects metric %s: %s", p.Metric, p.Text)
		}
	}

	promtool, err := exec.LookPath("promtool")
	if err != nil {
		return // promtool is not installed, but promlint has run the same checks
	}

	check := exec.CommandContext(t.Context(), promtool, "check", "metrics")
	check.Stdin = strings.NewReader(text)
	if said, err := check.CombinedOutput(); err != nil {
		t.Errorf("promtool check metrics failed: %v: %s", err, said)
	}
}

func BenchmarkScrape(b *testing.B) {
	n := startNodeWith1000Partitions(b)
	b.ReportAllocs()
	for b.Loop() {
		_, text := httpGetFromNode(b, n, "/metrics")
		b.ReportMetric(float64(len(text)), "bytes/scrape")
	}
}
