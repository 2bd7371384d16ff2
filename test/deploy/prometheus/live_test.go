package prometheus

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// The live test runs in accelerated time: the scrape interval and the durations in the rules and
// dashboards are divided by timeSpeedup.
const (
	timeSpeedup     = 30
	scrapeInterval  = 15 * time.Second / timeSpeedup
	rateWindow      = 5 * time.Minute / timeSpeedup
	liveTestTimeout = 4 * time.Minute // generous, because it only guards against hangs
)

var durationPattern = regexp.MustCompile(`(for: |\[)(\d+[smh])\b`)

// shortenDurations divides the durations in alert rules or in a query by timeSpeedup.
func shortenDurations(t *testing.T, text string) string {
	t.Helper()
	return durationPattern.ReplaceAllStringFunc(text, func(m string) string {
		parts := durationPattern.FindStringSubmatch(m)
		d, err := time.ParseDuration(parts[2])
		must(t, err)
		return fmt.Sprintf("%s%dms", parts[1], (d / timeSpeedup).Milliseconds())
	})
}

// startMonitoredCluster starts a cluster and a Prometheus that scrapes it.
func startMonitoredCluster(ctx context.Context, t *testing.T) (*localcluster.Cluster, *promServer) {
	t.Helper()
	bin := t.TempDir()
	dir := t.TempDir()
	if out, err := exec.Command("go", "build", "-o", bin+"/", "../../cmd/multiraftd", "../../cmd/mrctl",
		"../../cmd/mrbench").CombinedOutput(); err != nil {
		t.Fatalf("go build failed: %v\n%s", err, out)
	}

	port, err := localcluster.FreePorts(3)
	must(t, err)
	flags := map[int][]string{}
	for i := range 3 {
		flags[i+1] = []string{"--kafka-addr", fmt.Sprint("127.0.0.1:", port+i)}
	}

	c, err := localcluster.New(localcluster.Config{Bin: bin, Dir: t.TempDir(), NodeFlags: flags})
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	must(t, c.StartAll())
	must(t, c.WaitHealthy(ctx))

	// This client's Metadata requests give data to the panels about Kafka requests.
	consumer, err := kgo.NewClient(kgo.SeedBrokers(flags[1][1]), kgo.ConsumeTopics("events"),
		kgo.MetadataMinAge(scrapeInterval), kgo.MetadataMaxAge(scrapeInterval))
	must(t, err)
	t.Cleanup(consumer.Close)

	var targets []string
	for id := 1; id <= 3; id++ {
		targets = append(targets, c.HTTPAddr(id))
	}

	must(t, os.WriteFile(filepath.Join(dir, "alerts.yaml"),
		[]byte(shortenDurations(t, string(readFile(t, "alerts.yaml")))), 0o644))
	config := filepath.Join(dir, "prometheus.yaml")
	must(t, os.WriteFile(config,
		fmt.Appendf(nil, "global: {scrape_interval: %dms, evaluation_interval: %[1]dms}\nrule_files: [alerts.yaml]\n"+
			"scrape_configs: [{job_name: multiraftd, static_configs: [{targets: [%s]}]}]\n",
			scrapeInterval.Milliseconds(), strings.Join(targets, ", ")), 0o644))
	return c, startPrometheus(ctx, t, config)
}

// startLoad appends and reads until the test ends.
func startLoad(ctx context.Context, t *testing.T, c *localcluster.Cluster) {
	t.Helper()
	ctx, cancel := context.WithCancel(ctx)
	load := c.Command(ctx, "mrbench", "mixed", "--addr", c.ClientAddrsFlagValue(), "--topic", "events",
		"--create", "--partitions", "6", "--replicas", "3",
		"--duration", liveTestTimeout.String(), "--size", "100", "--clients", "2", "--window", "50", "--rate", "200")
	load.WaitDelay = time.Second
	must(t, load.Start())
	t.Cleanup(func() {
		cancel()
		if err := load.Wait(); err == nil {
			t.Error("mrbench exited early, want it to run until the test ends")
		}
	})
}

func TestLiveAlertsAndDashboards(t *testing.T) {
	requireTools(t, "prometheus", "promtool")
	ctx, cancel := context.WithTimeout(t.Context(), liveTestTimeout)
	defer cancel()

	c, prom := startMonitoredCluster(ctx, t)
	begin := time.Now()
	startLoad(ctx, t, c)
	prom.waitUntil(t, "all nodes are scraped and appends are counted", func() bool {
		n, err := prom.countSamples(t,
			"(sum(up) == 3) and (sum(rate(multiraft_router_appends_admitted_total[5s])) > 1)",
			time.Now().Add(-time.Second))
		must(t, err)
		return n > 0
	})

	shown := readPartitionFromLeader(ctx, t, c)
	createLaggingConsumerGroup(ctx, t, c)

	// Check MultiraftdNodeDown only for node 3, which the test kills. On a busy machine, that alert
	// can also fire for the other nodes, because their scrapes may fail.
	watch := []struct{ name, instance string }{{"MultiraftdNodeDown", c.HTTPAddr(3)}, {"MultiraftdUnderReplicated", ""}}
	for _, a := range watch {
		prom.waitUntil(t, a.name+" is quiet before anything happens", func() bool {
			return prom.alertState(t, a.name, a.instance) == ""
		})
	}

	_, err := c.Kill(3)
	must(t, err)
	for _, a := range watch {
		took := prom.waitUntil(t, a.name+" fires", func() bool {
			return prom.alertState(t, a.name, a.instance) == "firing"
		})
		t.Logf("%s fired after another %v", a.name, took.Round(time.Millisecond))
	}

	must(t, c.Start(3))
	for _, a := range watch {
		took := prom.waitUntil(t, a.name+" has resolved", func() bool {
			return prom.alertState(t, a.name, a.instance) == ""
		})
		t.Logf("%s had resolved after another %v", a.name, took.Round(time.Millisecond))
	}

	prom.waitUntil(t, "a consumer group is behind", func() bool {
		n, err := prom.countSamples(t, "multiraft_consumer_lag_records > 0", begin)
		must(t, err)
		return n > 0
	})

	checkAllQueriesReturnData(t, prom, c.HTTPAddr(shown), begin)
	lintMetrics(ctx, t, c.HTTPAddr(shown))
}

// readPartitionFromLeader reads a whole partition from its leader, so that the read panels of the
// node dashboard have data. It returns the leader's node ID. It skips partitions led by node 3,
// because the test kills that node later.
func readPartitionFromLeader(ctx context.Context, t *testing.T, c *localcluster.Cluster) int {
	t.Helper()
	for p := range 6 {
		id, _, err := c.Leader(ctx, "events", p)
		must(t, err)
		if id != 1 && id != 2 {
			continue
		}

		read := c.Command(ctx, "mrctl", "--addr", c.ClientAddr(id), "read", "events", "--partition", fmt.Sprint(p),
			"--from", "start", "--to", "end")
		if out, err := read.CombinedOutput(); err != nil {
			t.Fatalf("reading from node %d: %v\n%s", id, err, out)
		}
		return id
	}

	t.Fatal("nodes 1 and 2 lead no partition of topic events, want at least one")
	return 0
}

// createLaggingConsumerGroup creates a consumer group that has read nothing and has no members.
func createLaggingConsumerGroup(ctx context.Context, t *testing.T, c *localcluster.Cluster) {
	t.Helper()
	out, err := c.MrctlCommand(ctx, "consumer", "reset", "audit", "--topic", "events", "--to", "start").CombinedOutput()
	if err != nil {
		t.Fatalf("mrctl consumer reset failed: %v: %s", err, out)
	}
}

func checkAllQueriesReturnData(t *testing.T, prom *promServer, instance string, since time.Time) {
	t.Helper()
	values := strings.NewReplacer("$__rate_interval", fmt.Sprintf("%dms", rateWindow.Milliseconds()), "$job",
		"multiraftd", "$instance", instance)
	asked, answered := 0, 0

	for name, d := range loadDashboards(t) {
		for _, p := range d.Panels {
			for _, q := range p.Targets {
				asked++
				n, err := prom.countSamples(t, values.Replace(shortenDurations(t, q.Expr)), since)
				if err != nil || n == 0 {
					t.Errorf("%s: query of panel %q returned no data (error: %v): %s", name, p.Title, err, q.Expr)
					continue
				}
				answered++
			}
		}
	}

	t.Logf("%d of %d dashboard queries have data", answered, asked)
}

func lintMetrics(ctx context.Context, t *testing.T, addr string) {
	t.Helper()
	cmd := exec.CommandContext(ctx, "sh", "-ec", `curl -sf "http://$0/metrics" | promtool check metrics`, addr)
	if out, err := cmd.CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("promtool check metrics = %v, want success and no output:\n%s", err, out)
	}
}
