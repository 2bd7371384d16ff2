package node_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

func newKafkaClientWithoutRetries(t *testing.T, addr string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	dial := testkit.NetworkOf(t).DialContext
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(addr), kgo.Dialer(dial), kgo.RequestRetries(0))...)
	testkit.Must(t, err)
	t.Cleanup(cl.Close)
	return cl
}

func sendHTTP(t *testing.T, method, url, body string, headers ...string) (status int, response string) {
	t.Helper()
	req, err := http.NewRequestWithContext(testkit.Context(t), method, url, strings.NewReader(body))
	testkit.Must(t, err)
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}

	dial := testkit.NetworkOf(t).DialContext
	resp, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(req)
	testkit.Must(t, err)
	text, err := io.ReadAll(resp.Body)
	testkit.Must(t, errors.Join(err, resp.Body.Close()))
	return resp.StatusCode, string(text)
}

// No step may wait for an election timeout. A single node needs not even a tick. With more nodes, a
// replica can start too late for its leader's first message, which the next tick repeats.
func TestNewClusterWaitsForNoTimeout(t *testing.T) {
	const electionTimeout = time.Minute
	for size, limit := range map[int]time.Duration{
		1: electionTimeout / node.ElectionTicks, 3: electionTimeout, 5: electionTimeout,
	} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			testkit.WithFakeClock(t, func(t *testing.T) {
				began := time.Now()
				c := nodes.Start(t, size, func(cfg *node.Config) {
					cfg.ElectionTimeout = electionTimeout
					cfg.InitialRebalanceDelay = -1
				})

				for _, n := range c.Nodes {
					checkCoordinatorsServe(t, n)
				}
				checkTopicsQueuesAndRegistryServe(t, c)
				if elapsed := time.Since(began); elapsed >= limit {
					t.Errorf("the cluster was usable after %v on the fake clock, want less than %v", elapsed, limit)
				}
			})
		})
	}
}

// The first voter campaigns as soon as the second is up, which is no majority of five. It must campaign
// again when the others wake it.
func TestFiveVotersElectOnceMajorityStarts(t *testing.T) {
	const electionTimeout = time.Minute
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := nodes.Start(t, 5, func(cfg *node.Config) { cfg.ElectionTimeout = electionTimeout })

		// The leader, node 1, stops last. With a shorter log it could not win, and the other voters would
		// campaign in turn, several ticks apart.
		for _, id := range slices.Backward(c.IDs()) {
			c.Stop(id)
		}

		c.StartWithoutWaiting(1, 2)
		testkit.AdvanceClock(t, time.Second)

		c.StartWithoutWaiting(3, 4, 5)
		ctx, cancel := context.WithTimeout(t.Context(), electionTimeout/2)
		defer cancel()
		for _, id := range c.IDs() {
			if err := c.Nodes[id].Ready(ctx); err != nil {
				t.Fatalf("Ready() of node %d = %v, want nil within half an election timeout", id, err)
			}
		}
	})
}

// A peer accepts 50 connections per second from a host, which several nodes can share.
func TestNodeWithoutLeaderPacesItsConnections(t *testing.T) {
	const seconds, perSecondMax = 10, 5
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := nodes.Start(t, 3)
		c.Stop(c.IDs()...)

		var dials atomic.Int64
		cfg, peerAddr := c.Configs[1], c.Configs[2].PeerAddr
		dial := cfg.Dial
		cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			if addr == peerAddr {
				dials.Add(1)
			}
			return dial(ctx, addr)
		}

		c.Configs[1] = cfg
		c.StartWithoutWaiting(1)
		testkit.AdvanceClock(t, seconds*time.Second)
		if got := dials.Load(); got == 0 || got > seconds*perSecondMax {
			t.Errorf("node 1 dialed node 2 %d times in %d s, want 1 to %d", got, seconds, seconds*perSecondMax)
		}
	})
}

func checkCoordinatorsServe(t *testing.T, n *node.Node) {
	t.Helper()
	cl := newKafkaClientWithoutRetries(t, n.KafkaAddrs()[0])
	for i := range 40 { // enough names to reach most of the 16 coordinators
		name := fmt.Sprintf("n%d-%d", n.ID(), i)
		resp, err := (&kmsg.InitProducerIDRequest{
			TransactionalID: &name, TransactionTimeoutMillis: 10_000, ProducerID: -1, ProducerEpoch: -1,
		}).RequestWith(testkit.Context(t), cl)
		if err != nil || resp.ErrorCode != 0 {
			t.Fatalf("InitProducerID(%s) on a ready node = %+v, %v, want success", name, resp, err)
		}
	}
}

func checkTopicsQueuesAndRegistryServe(t *testing.T, c *nodes.Cluster) {
	t.Helper()
	ctx := testkit.Context(t)
	cl := c.Client(client.Config{})
	_, _, err := cl.CreateTopic(ctx, "t", 1, uint32(min(3, len(c.Nodes))))
	testkit.Must(t, err)
	_, err = cl.AppendOnce(ctx, "t", 0, client.Record{Value: []byte("v")})
	testkit.Must(t, err)
	_, err = cl.Queues().Create(ctx, "q", []string{"t"}, nil)
	testkit.Must(t, err)

	consumer := newKafkaClientWithoutRetries(t, c.Nodes[1].KafkaAddrs()[0],
		kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"))
	if fetches := consumer.PollFetches(ctx); fetches.NumRecords() != 1 {
		t.Errorf("the group consumed %d records (%v), want 1", fetches.NumRecords(), fetches.Err())
	}

	status, text := sendHTTP(t, "POST", "http://"+c.Nodes[1].HTTPAddr()+"/registry/subjects/s/versions",
		`{"schema": "\"int\""}`, "Content-Type", "application/json")
	if status != http.StatusOK {
		t.Errorf("registering a schema = %d %s, want 200", status, text)
	}
}

func singleNodeConfig(t *testing.T) node.Config {
	peer := testkit.ReserveAddr(t)
	return node.Config{
		ID: 1, KV: store.NewMem(), Bootstrap: map[raftcore.NodeID]string{1: peer}, PeerAddr: peer,
		ClientAddr: testkit.ReserveAddr(t), HTTPAddr: testkit.ReserveAddr(t),
		KafkaAddrs: []string{testkit.ReserveAddr(t)},
		Listen:     testkit.NetworkOf(t).Listen, Dial: testkit.NetworkOf(t).Dial,
	}
}

func TestPrepareDelaysKafkaAndReadiness(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cfg := singleNodeConfig(t)
		started, finish := make(chan struct{}), make(chan struct{})
		cfg.Prepare = func(context.Context) error {
			close(started)
			<-finish
			return nil
		}

		n, err := node.Start(testkit.Context(t), cfg)
		testkit.Must(t, err)
		defer func() { testkit.Must(t, n.Close()) }()

		<-started
		testkit.AdvanceClock(t, 10*time.Second)
		status, reason := sendHTTP(t, "GET", "http://"+cfg.HTTPAddr+"/readyz", "")
		if status != http.StatusServiceUnavailable || !strings.Contains(reason, "initial topics") {
			t.Errorf("/readyz during Prepare = %d %q, want 503 with the reason", status, reason)
		}
		if _, err := cfg.Dial(t.Context(), cfg.KafkaAddrs[0]); err == nil {
			t.Error("the Kafka port accepted a connection during Prepare")
		}

		close(finish)
		testkit.Must(t, n.Ready(testkit.Context(t)))
	})
}

func TestStartAllReturnsPrepareError(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cfg := singleNodeConfig(t)
		want := errors.New("the topics file is invalid")
		cfg.Prepare = func(context.Context) error { return want }
		if _, err := node.StartAll(testkit.Context(t), []node.Config{cfg}); !errors.Is(err, want) {
			t.Errorf("StartAll() = %v, want %v", err, want)
		}
	})
}

// With five nodes, two that are down cost some coordinators their quorum.
func TestReadyDespiteLeaderlessCoordinator(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := nodes.Start(t, 5)
		c.Stop(3, 4, 5)
		c.Start(3)

		keys := make([]string, 100)
		for i := range keys {
			keys[i] = fmt.Sprint(i)
		}
		cl := newKafkaClientWithoutRetries(t, c.Nodes[3].KafkaAddrs()[0])
		req := &kmsg.FindCoordinatorRequest{CoordinatorKeys: keys}
		resp, err := cl.SeedBrokers()[0].Request(testkit.Context(t), req)
		testkit.Must(t, err)
		if !slices.ContainsFunc(resp.(*kmsg.FindCoordinatorResponse).Coordinators,
			func(c kmsg.FindCoordinatorResponseCoordinator) bool { return c.ErrorCode != 0 }) {
			t.Error("all coordinators have leaders, so the test did not cause its fault")
		}
	})
}

func TestAdvertiseKafkaChangesMetadata(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		auditLog := filepath.Join(t.TempDir(), "audit.log")
		n := nodes.Start(t, 1, func(cfg *node.Config) { cfg.Development, cfg.AuditLog = true, auditLog }).Nodes[1]
		url := "http://" + n.HTTPAddr() + "/dev/advertise-kafka"
		cl := newKafkaClientWithoutRetries(t, n.KafkaAddrs()[0])
		wantAdvertised := func(want string) {
			t.Helper()
			resp, err := cl.SeedBrokers()[0].Request(testkit.Context(t), kmsg.NewPtrMetadataRequest())
			testkit.Must(t, err)
			b := resp.(*kmsg.MetadataResponse).Brokers[0]
			if got := net.JoinHostPort(b.Host, fmt.Sprint(b.Port)); got != want || n.KafkaAddrs()[0] != want {
				t.Errorf("the metadata has %s and KafkaAddrs() = %v, want %s", got, n.KafkaAddrs(), want)
			}
		}

		for _, tc := range [][2]string{{"\ufeff kafka_1:1\r\n", "kafka_1:1"}, {"[::1]:32768", "[::1]:32768"}} {
			if status, text := sendHTTP(t, "PUT", url, tc[0]); status != http.StatusNoContent {
				t.Fatalf("PUT %q = %d %s, want 204", tc[0], status, text)
			}
			wantAdvertised(tc[1])
		}

		for _, body := range []string{
			"", "host", "host:0", "a:+5", "host:65536", ":9092", "0.0.0.0:9092", "a:1,b:2", "PLAINTEXT://a:1", `"a:1"`,
			"\xff:1", strings.Repeat("h", 600) + ":1", strings.Repeat(" ", 16<<10) + "a:1",
		} {
			if status, text := sendHTTP(t, "PUT", url, body); status != http.StatusBadRequest {
				t.Errorf("PUT %.30q = %d %s, want 400", body, status, text)
			}
		}
		if status, _ := sendHTTP(t, "PUT", url, "a:1", "Sec-Fetch-Site", "cross-site"); status != http.StatusForbidden {
			t.Errorf("PUT from another site = %d, want 403", status)
		}

		testkit.AdvanceClock(t, time.Second)
		wantAdvertised("[::1]:32768")

		lines, err := os.ReadFile(auditLog)
		testkit.Must(t, err)
		if !regexp.MustCompile(`"done".*"advertise-kafka".*kafka_1:1`).Match(lines) {
			t.Errorf("the audit log does not record the change:\n%s", lines)
		}
	})
}

func TestAdvertiseKafkaNeedsDevelopmentAndLogin(t *testing.T) {
	for want, option := range map[int]nodes.Option{
		http.StatusNotFound: func(*node.Config) {},
		http.StatusUnauthorized: func(cfg *node.Config) {
			cfg.Development, cfg.Authorization = true, true
			cfg.Admins, cfg.User, cfg.Password = []string{"User:admin"}, "admin", "a long enough password"
		},
	} {
		testkit.WithFakeClock(t, func(t *testing.T) {
			n := nodes.Start(t, 1, option).Nodes[1]
			if status, _ := sendHTTP(t, "PUT", "http://"+n.HTTPAddr()+"/dev/advertise-kafka", "a:1"); status != want {
				t.Errorf("PUT = %d, want %d", status, want)
			}
		})
	}
}

func TestNewClusterIsReadyWithoutLostNode(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		configs := []node.Config{singleNodeConfig(t), singleNodeConfig(t), singleNodeConfig(t)}
		peers := map[raftcore.NodeID]string{}
		for i := range configs {
			configs[i].ID = raftcore.NodeID(i + 1)
			configs[i].Bootstrap = peers
			peers[configs[i].ID] = configs[i].PeerAddr
		}

		// Node 3 takes part in the bootstrap, but its disk fails before it can register.
		configs[2].KV = failsAfterCommits{configs[2].KV, new(atomic.Int32)}
		lost := make(chan error)
		go func() {
			_, err := node.Start(testkit.Context(t), configs[2])
			lost <- err
		}()

		running, err := node.StartAll(testkit.Context(t), configs[:2])
		testkit.Must(t, err)
		defer func() { testkit.Must(t, node.CloseAll(running)) }()
		if err := <-lost; !errors.Is(err, errDiskFailed) {
			t.Fatalf("starting node 3 = %v, want %v", err, errDiskFailed)
		}
		checkCoordinatorsServe(t, running[0])
	})
}

var errDiskFailed = errors.New("the disk has failed")

// failsAfterCommits lets a node save both steps of the bootstrap. It delays the failure of the next
// commit, so that the other nodes see the completed bootstrap.
type failsAfterCommits struct {
	store.KV
	count *atomic.Int32
}

func (k failsAfterCommits) Commit(b *store.Batch, sync bool) error {
	if k.count.Add(1) > 2 {
		<-time.After(time.Second)
		return errDiskFailed
	}
	return k.KV.Commit(b, sync)
}

// The controller takes a node that reports no disk size for one with room for any replica.
func TestNewNodeMeasuresDiskBeforeItServes(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		var isMeasured atomic.Bool
		nodes.Start(t, 1, func(cfg *node.Config) {
			cfg.FreeSpace = func(string) (uint64, uint64, error) {
				isMeasured.Store(true)
				return 50 << 30, 100 << 30, nil
			}
		})
		if !isMeasured.Load() {
			t.Error("the node is ready and has not measured its disk, want it measured")
		}
	})
}
