package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// binDir holds the binaries for the end-to-end tests, which are built on first use. Building them
// in TestMain would be slow, because fuzzing starts the test process many times.
var binDir string

// buildServer creates binDir and builds multiraftd, the only binary that "make test" needs.
var buildServer = sync.OnceValue(func() (err error) {
	binDir, err = os.MkdirTemp("", "multiraftd-e2e-")
	if err != nil {
		return err
	}
	return buildIntoBinDir("../multiraftd")
})

// buildTools must be called after buildServer.
var buildTools = sync.OnceValue(func() error { return buildIntoBinDir("../mrctl", "../mrbench") })

// buildIntoBinDir builds without symbol tables, which makes linking faster.
func buildIntoBinDir(packages ...string) error {
	build := exec.Command("go", append([]string{"build", "-ldflags=-s", "-o", binDir + "/"}, packages...)...)
	build.Env = append(os.Environ(), "CGO_ENABLED=0") // build without cgo, like a release

	out, err := build.CombinedOutput()
	if err != nil {
		return fmt.Errorf("building %v: %w\n%s", packages, err, out)
	}
	return nil
}

// requireBinaries marks t as an integration test, and builds multiraftd, mrctl and mrbench. Tests
// of these processes run on the real clock.
func requireBinaries(t *testing.T) {
	t.Helper()
	testkit.Integration(t)

	must(t, buildServer())
	must(t, buildTools())
}

func TestMain(m *testing.M) {
	code := m.Run()
	if binDir != "" {
		if err := os.RemoveAll(binDir); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	os.Exit(code)
}

// e2eTimeout limits each test so that a hang fails. It is not a performance requirement.
const e2eTimeout = 3 * time.Minute

func startCluster(t *testing.T, flags ...string) (*localcluster.Cluster, context.Context) {
	t.Helper()
	requireBinaries(t)

	c, ctx := startServers(t, flags...)
	must(t, c.WaitHealthy(ctx))
	return c, ctx
}

// startServers starts three multiraftd processes, and does not wait for them to form a cluster.
func startServers(t *testing.T, flags ...string) (*localcluster.Cluster, context.Context) {
	t.Helper()
	must(t, buildServer())

	ctx, cancel := context.WithTimeout(t.Context(), e2eTimeout)
	t.Cleanup(cancel)
	c, err := localcluster.New(localcluster.Config{Bin: binDir, Dir: t.TempDir(), Flags: flags})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	must(t, c.StartAll())
	return c, ctx
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openClusterClient(t *testing.T, c *localcluster.Cluster) *client.Client {
	t.Helper()
	cl, err := client.Open(client.Config{Addrs: strings.Split(c.ClientAddrsFlagValue(), ",")})
	must(t, err)
	t.Cleanup(func() { must(t, cl.Close()) })
	return cl
}

func mustCreateTopic(t *testing.T, ctx context.Context, cl *client.Client, name string, partitions uint32) {
	t.Helper()
	_, ready, err := cl.CreateTopic(ctx, name, partitions, 3)
	if err != nil {
		t.Fatalf("CreateTopic(%s) = %v, want nil", name, err)
	}

	// On a busy machine, the first elections can take longer than CreateTopic waits.
	if !ready {
		for partition := range partitions {
			awaitLeader(ctx, t, cl, name, partition)
		}
	}
}

// awaitLeader waits until a partition has a leader, and returns its node ID.
func awaitLeader(ctx context.Context, t *testing.T, cl *client.Client, topic string, partition uint32) (leader int) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprintf("%s/%d has a leader", topic, partition), func() error {
		resp, err := cl.Describe(ctx, topic, false, partition)
		if err != nil {
			return err
		}

		leader = int(resp.GetPartitions()[0].GetLeader())
		if leader == 0 {
			return errors.New("no leader is known")
		}
		return nil
	})
	return leader
}

// backgroundProducer appends numbered records to partition 0 until stopped, and counts the
// acknowledgments. It is limited to 5,000 records per second, because tests read all records back.
type backgroundProducer struct {
	mu           sync.Mutex
	ackedRecords int
	wg           sync.WaitGroup
	stop         chan struct{}
	err          error
}

func startBackgroundProducer(ctx context.Context, t *testing.T, cl *client.Client, topic string) *backgroundProducer {
	t.Helper()
	l := &backgroundProducer{stop: make(chan struct{})}
	p, err := cl.NewProducer(ctx, topic, client.ProducerConfig{
		BatchBytes:  4096,
		BufferBytes: 256 << 10,
		OnAck: func(a client.Ack) {
			l.mu.Lock()
			defer l.mu.Unlock()
			if a.Err == nil {
				l.ackedRecords += a.Records
			}
		},
	})
	must(t, err)
	l.wg.Go(func() {
		pace := time.NewTicker(5 * time.Millisecond)
		defer pace.Stop()

		for i := 0; ; i++ {
			if i%25 == 0 {
				<-pace.C
			}

			select {
			case <-l.stop:
				l.err = p.Close(ctx)
				return
			default:
			}

			if _, err := p.Append(ctx, 0, client.Record{Value: fmt.Appendf(nil, "record %d", i)}); err != nil {
				l.err = errors.Join(err, p.Close(ctx))
				return
			}
		}
	})
	return l
}

func (l *backgroundProducer) ackedCount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ackedRecords
}

// waitForMoreAcks waits until n more records are acknowledged.
func (l *backgroundProducer) waitForMoreAcks(t *testing.T, n int) {
	t.Helper()
	want := l.ackedCount() + n
	testkit.Eventually(t, fmt.Sprintf("%d records are acknowledged", want), func() bool {
		return l.ackedCount() >= want
	})
}

func (l *backgroundProducer) stopAndCountAcked(t *testing.T) int {
	t.Helper()
	close(l.stop)
	l.wg.Wait()
	must(t, l.err)
	return l.ackedCount()
}

// wantRecordsInPartitionZero checks that partition 0 contains exactly the first n numbered records,
// in order.
func wantRecordsInPartitionZero(ctx context.Context, t *testing.T, cl *client.Client, topic string, n int) {
	t.Helper()
	r, err := cl.NewReader(ctx, topic, client.ReadConfig{})
	must(t, err)
	defer r.Close()

	for i := 0; ; i++ {
		rec, err := r.Next(ctx)
		if errors.Is(err, io.EOF) {
			if i != n {
				t.Fatalf("read %d records from %s/0, want %d", i, topic, n)
			}
			return
		}

		must(t, err)
		if want := fmt.Sprintf("record %d", i); string(rec.Value) != want || rec.Offset != int64(i) {
			t.Fatalf("Next() = %q at offset %d, want %q at offset %d", rec.Value, rec.Offset, want, i)
		}
	}
}

func TestKillAllNodesKeepsAckedRecords(t *testing.T) {
	t.Parallel()
	c, ctx := startCluster(t)
	cl := openClusterClient(t, c)
	mustCreateTopic(t, ctx, cl, "t", 1)

	l := startBackgroundProducer(ctx, t, cl, "t")
	const rounds = 10
	for range rounds {
		l.waitForMoreAcks(t, 500)
		for id := 1; id <= 3; id++ {
			_, err := c.Kill(id)
			must(t, err)
		}
		must(t, c.StartAll())
	}

	l.waitForMoreAcks(t, 500)
	wantRecordsInPartitionZero(ctx, t, cl, "t", l.stopAndCountAcked(t))
}

// This is the only test of real processes in "make test". It avoids mrctl, to save linking it.
func TestKillLeaderNoLossOrDuplicates(t *testing.T) {
	t.Parallel()
	c, ctx := startServers(t)
	cl := openClusterClient(t, c)
	testkit.Eventually(t, "the cluster is healthy", func() error {
		must(t, c.UnexpectedExitError())

		health, err := cl.ClusterHealth(ctx)
		if err == nil && !health.GetHealthy() {
			return fmt.Errorf("ClusterHealth() = %v, want healthy", health)
		}
		return err
	})

	mustCreateTopic(t, ctx, cl, "t", 1)
	l := startBackgroundProducer(ctx, t, cl, "t")
	for range 4 {
		l.waitForMoreAcks(t, 500)
		leader := awaitLeader(ctx, t, cl, "t", 0)
		_, err := c.Kill(leader)
		must(t, err)
		l.waitForMoreAcks(t, 500)
		must(t, c.Start(leader))
	}

	wantRecordsInPartitionZero(ctx, t, cl, "t", l.stopAndCountAcked(t))
}

// awaitPartitionZeroLeader waits until partition 0 has a leader and returns its node ID.
func awaitPartitionZeroLeader(ctx context.Context, t *testing.T, c *localcluster.Cluster, topic string) (leader int) {
	t.Helper()
	testkit.Eventually(t, "topic "+topic+" has a leader", func() (err error) {
		leader, _, err = c.Leader(ctx, topic, 0)
		if err == nil && leader == 0 {
			return errors.New("no leader is known")
		}
		return err
	})
	return leader
}

func TestCreateTopicSurvivesLeaderKill(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	c, ctx := startCluster(t)
	cl := openClusterClient(t, c)
	var mu sync.Mutex

	created := map[string]uint64{}
	var wg sync.WaitGroup
	for i := range 12 {
		wg.Go(func() {
			name := fmt.Sprintf("topic-%d", i)
			id, _, err := cl.CreateTopic(ctx, name, 1, 3)
			if err != nil {
				t.Errorf("CreateTopic(%s) during a leader kill = %v, want nil", name, err)
				return
			}

			mu.Lock()
			defer mu.Unlock()
			created[name] = id
		})

		if i == 4 {
			st, err := cl.ClusterStatus(ctx)
			must(t, err)
			leader := int(st.GetMetadataLeader())
			_, err = c.Kill(leader)
			must(t, err)
			defer func() { must(t, c.Start(leader)) }()
		}
	}

	wg.Wait()
	topics, err := cl.ListTopics(ctx)
	must(t, err)
	if len(topics) != len(created) {
		t.Fatalf("ListTopics() returned %d topics, want the %d created", len(topics), len(created))
	}

	for _, topic := range topics {
		if created[topic.GetName()] != topic.GetTopicId() {
			t.Errorf("%s has ID %d, but the create response had %d",
				topic.GetName(), topic.GetTopicId(), created[topic.GetName()])
		}
	}
}

func TestWipedNodesDoNotBootstrapAgain(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	c, ctx := startCluster(t)
	cl := openClusterClient(t, c)
	mustCreateTopic(t, ctx, cl, "t", 1)

	l := startBackgroundProducer(ctx, t, cl, "t")
	l.waitForMoreAcks(t, 500)
	n := l.stopAndCountAcked(t)
	before, err := cl.ClusterStatus(ctx)
	must(t, err)

	wipeAndRestart(t, c, 3)
	if out := wantExitWithDataDirError(ctx, t, c, 3); !strings.Contains(out, before.GetClusterId()) ||
		!strings.Contains(out, "wiped") && !strings.Contains(out, "cannot rejoin without its data") {
		t.Fatalf("wiped node 3 logged:\n%s\nwant the cluster ID and an error about its missing data", out)
	}

	wantRecordsInPartitionZero(ctx, t, cl, "t", n)

	// Wipe a second node. No majority has the data now, so the wiped nodes must neither serve
	// requests nor bootstrap a new cluster.
	wipeAndRestart(t, c, 2)
	if out := wantExitWithDataDirError(ctx, t, c, 2); !strings.Contains(out, before.GetClusterId()) {
		t.Fatalf("wiped node 2 logged:\n%s\nwant cluster ID %s", out, before.GetClusterId())
	}
}

// wipeAndRestart kills a node, deletes its data directory and restarts it with the same flags.
func wipeAndRestart(t *testing.T, c *localcluster.Cluster, id int) {
	t.Helper()
	_, err := c.Kill(id)
	must(t, err)
	must(t, os.RemoveAll(c.DataDir(id)))
	must(t, c.Start(id))
}

// wantExitWithDataDirError waits for a node to exit with exitDataDirError, and returns the end of
// its log.
func wantExitWithDataDirError(ctx context.Context, t *testing.T, c *localcluster.Cluster, id int) string {
	t.Helper()
	code, err := c.Wait(ctx, id)
	must(t, err)
	if code != exitDataDirError {
		t.Fatalf("node %d exited with %d, want %d:\n%s", id, code, exitDataDirError, c.LogTail(id))
	}
	return c.LogTail(id)
}

func TestStartFailuresReportCause(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	c, ctx := startCluster(t)
	dir := func(name string) string { return filepath.Join(t.TempDir(), name) }
	foreign := dir("foreign")
	must(t, os.MkdirAll(foreign, 0o755))
	must(t, os.WriteFile(filepath.Join(foreign, "letter.txt"), []byte("dear all"), 0o644))

	config := filepath.Join(t.TempDir(), "config.yaml")
	must(t, os.WriteFile(config, []byte("data-dri: /tmp/x\n"), 0o644))
	addrs := []string{"--client-addr", "127.0.0.1:0", "--peer-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0"}
	must(t, killNode(c, 2))

	for _, tc := range []struct {
		name string
		args []string
		code int
		want string
	}{
		{"an unknown flag", []string{"start", "--data-dri", "x"}, exitUsage, "unknown flag: --data-dri"},
		{"an unknown command", []string{"strat"}, exitUsage, `unknown command "strat"`},
		{"an unknown config key", append([]string{"start", "--config", config, "--data-dir", dir("a")}, addrs...),
			exitUsage, `unknown key "data-dri"`},
		{"an empty directory without bootstrap",
			append([]string{"start", "--data-dir", dir("b")}, addrs...), exitUsage, "--bootstrap"},
		{
			"an id that bootstrap does not list",
			append([]string{"start", "--data-dir", dir("c"), "--node-id", "4", "--bootstrap", "1=127.0.0.1:1"},
				addrs...),
			exitUsage,
			"--node-id 4 is not in --bootstrap",
		},
		{"a bootstrap that does not parse",
			append([]string{"start", "--data-dir", dir("d"), "--node-id", "1", "--bootstrap", "one"}, addrs...),
			exitUsage, "want ID=host:port"},
		{"a peer address beyond loopback",
			[]string{"start", "--data-dir", dir("e"), "--client-addr", "127.0.0.1:0", "--peer-addr", "0.0.0.0:0"},
			exitUsage, "--insecure"},
		{"a directory of something else",
			append([]string{"start", "--data-dir", foreign}, addrs...), exitDataDirError, "letter.txt"},
		{"the directory of another node",
			append([]string{"start", "--data-dir", c.DataDir(2), "--node-id", "3"}, addrs...), exitDataDirError,
			"belongs to node 2"},
		{
			"another bootstrap set",
			append([]string{"start", "--data-dir", c.DataDir(2), "--node-id", "2", "--bootstrap", "2=127.0.0.1:0"},
				addrs...),
			exitDataDirError,
			"was created with --bootstrap",
		},
		{"a directory in use",
			append([]string{"start", "--data-dir", c.DataDir(1)}, addrs...), exitDataDirError, "in use"},
		{
			"a port in use",
			[]string{
				"start", "--data-dir", c.DataDir(2), "--client-addr", c.ClientAddr(1), "--peer-addr", "127.0.0.1:0",
			},
			exitFailed,
			"address already in use",
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			out, err := exec.CommandContext(ctx, filepath.Join(binDir, "multiraftd"), tc.args...).CombinedOutput()
			var exit *exec.ExitError
			if !errors.As(err, &exit) || exit.ExitCode() != tc.code || !strings.Contains(string(out), tc.want) {
				t.Fatalf("multiraftd %v = %v, want exit code %d and %q in:\n%s", tc.args, err, tc.code, tc.want, out)
			}
		})
	}

	must(t, c.Start(2)) // node 2 still starts: the failed starts left its data directory intact
	must(t, c.WaitHealthy(ctx))
}

func killNode(c *localcluster.Cluster, id int) error {
	_, err := c.Kill(id)
	return err
}
