package stuckclient

import (
	"bytes"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const thisNode, otherNode = 1, 2

// fakeEndpoints holds the addresses of a connection that is never opened.
type fakeEndpoints struct{ local, remote string }

func tcpAddr(s string) net.Addr { return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(s)) }

func (e fakeEndpoints) LocalAddr() net.Addr  { return tcpAddr(e.local) }
func (e fakeEndpoints) RemoteAddr() net.Addr { return tcpAddr(e.remote) }

var remoteClient = fakeEndpoints{"192.0.2.1:9092", "192.0.2.9:50000"}

// fixture is a Watcher with its log and a fake clock.
type fixture struct {
	*Watcher
	log   bytes.Buffer
	clock time.Time
}

func newFixture() *fixture {
	f := new(fixture)
	f.Watcher = NewWatcher(thisNode, func() []string { return []string{"192.0.2.1:9092", "localhost:9093"} },
		slog.New(slog.NewTextHandler(&f.log, nil)))
	f.clock, f.now = time.Unix(0, 0), func() time.Time { return f.clock }
	return f
}

func (f *fixture) advance(d time.Duration) { f.clock = f.clock.Add(d) }

func (f *fixture) warningCount() int { return strings.Count(f.log.String(), "never connected") }

// connect opens a connection from host and sends the requests on it.
func (f *fixture) connect(host string, requests ...kmsg.Request) *Conn {
	c := f.Watch(host, remoteClient)
	for _, req := range requests {
		c.ObserveRequest(req, "client")
	}
	return c
}

func (f *fixture) repeatForAMinute(interval time.Duration, step func()) {
	for range time.Minute / interval {
		step()
		f.advance(interval)
	}
}

// lookUpLeaders passes a Metadata request and its response to c. The response has one topic, whose
// partitions have the given leaders.
func lookUpLeaders(c *Conn, allowAutoCreation bool, leaders ...int32) {
	c.ObserveRequest(&kmsg.MetadataRequest{
		Version:                12,
		AllowAutoTopicCreation: allowAutoCreation,
		Topics:                 make([]kmsg.MetadataRequestTopic, 1),
	}, "client")

	var topic kmsg.MetadataResponseTopic
	for _, leader := range leaders {
		p := kmsg.MetadataResponseTopicPartition{Leader: leader}
		if leader == -1 {
			p.ErrorCode = kerr.LeaderNotAvailable.Code
		}
		topic.Partitions = append(topic.Partitions, p)
	}

	c.ObserveResponse(&kmsg.MetadataResponse{Topics: []kmsg.MetadataResponseTopic{topic}})
}

func lookUpCoordinator(c *Conn, node int32) {
	c.ObserveRequest(&kmsg.FindCoordinatorRequest{}, "client")
	c.ObserveResponse(&kmsg.FindCoordinatorResponse{
		Coordinators: []kmsg.FindCoordinatorResponseCoordinator{{NodeID: node}},
	})
}

// retryLikeProducer repeats the Metadata request of a producer that cannot reach this node.
func (f *fixture) retryLikeProducer(c *Conn) {
	f.repeatForAMinute(time.Second, func() { lookUpLeaders(c, true, thisNode, otherNode) })
}

// waitLikeJavaProducer looks up a topic once and then stays silent, as a Java producer does both
// when it is stuck and when it has nothing to send.
func waitLikeJavaProducer(f *fixture, leaders ...int32) {
	c := f.connect("h", javaApiVersionsRequest, &kmsg.InitProducerIDRequest{})
	lookUpLeaders(c, true, leaders...)
	c.ObserveSilence()
}

var javaApiVersionsRequest = &kmsg.ApiVersionsRequest{ClientSoftwareName: javaSoftwareName, NodeID: -1}

type scenario struct {
	name string
	run  func(*fixture)
}

func checkWarnings(t *testing.T, want int, scenarios []scenario) {
	for _, s := range scenarios {
		f := newFixture()
		s.run(f)
		if f.warningCount() != want {
			t.Errorf("%s: got %d warnings, want %d", s.name, f.warningCount(), want)
		}
	}
}

func TestWatcherWarnsAboutStuckClients(t *testing.T) {
	checkWarnings(t, 1, []scenario{
		{"a producer that repeats Metadata", func(f *fixture) { f.retryLikeProducer(f.connect("h")) }},
		{"an idempotent producer without auto-creation", func(f *fixture) {
			c := f.connect("h", &kmsg.InitProducerIDRequest{})
			f.repeatForAMinute(5*time.Second, func() { lookUpLeaders(c, false, thisNode) })
		}},
		{"a consumer that reconnects for each FindCoordinator", func(f *fixture) {
			f.repeatForAMinute(5*time.Second, func() { lookUpCoordinator(f.connect("h"), thisNode) })
		}},
		{"a silent Java producer", func(f *fixture) { waitLikeJavaProducer(f, thisNode) }},
		{"a silent Java consumer", func(f *fixture) {
			c := f.connect("h", javaApiVersionsRequest)
			lookUpCoordinator(c, thisNode)
			c.ObserveSilence()
		}},
		{"a producer while another host works", func(f *fixture) {
			f.connect("other", &kmsg.FetchRequest{})
			f.retryLikeProducer(f.connect("h"))
		}},
		{"a producer on a host that worked long ago", func(f *fixture) {
			f.connect("h", &kmsg.FetchRequest{})
			f.advance(warningMuteDuration)
			f.retryLikeProducer(f.connect("h"))
		}},
		{"a local producer behind a forwarded port", func(f *fixture) {
			f.retryLikeProducer(f.Watch("h", fakeEndpoints{"127.0.0.1:9092", "127.0.0.1:50000"}))
		}},
	})
}

func TestWatcherIgnoresWorkingClients(t *testing.T) {
	checkWarnings(t, 0, []scenario{
		{"an admin client that polls a topic", func(f *fixture) {
			c := f.connect("h", javaApiVersionsRequest)
			f.repeatForAMinute(time.Second, func() { lookUpLeaders(c, false, thisNode) })
			c.ObserveSilence()
		}},
		{"an admin client that has closed its coordinator connection", func(f *fixture) {
			c := f.connect("h", javaApiVersionsRequest)
			f.repeatForAMinute(time.Second, func() {
				lookUpCoordinator(c, thisNode)
				f.connect("h", &kmsg.OffsetFetchRequest{})
			})
			c.ObserveSilence()
		}},
		{"an admin client whose coordinator has just moved here", func(f *fixture) {
			c := f.connect("h")
			f.repeatForAMinute(time.Second, func() { lookUpCoordinator(c, otherNode) })
			lookUpCoordinator(c, thisNode)
		}},
		{"an idle producer next to a busy consumer, as in MirrorMaker", func(f *fixture) {
			consumer := f.connect("h")
			for range 2 * warningMuteDuration / time.Minute {
				consumer.ObserveRequest(&kmsg.FetchRequest{}, "another client ID")
				f.advance(time.Minute)
			}
			waitLikeJavaProducer(f, thisNode)
		}},
		{"a Java producer that may use another node", func(f *fixture) {
			waitLikeJavaProducer(f, thisNode, otherNode)
		}},
		{"a client that sent this node's ID", func(f *fixture) {
			f.retryLikeProducer(f.connect("h", &kmsg.ApiVersionsRequest{NodeID: thisNode}))
		}},
		{"a local client on an advertised address", func(f *fixture) {
			f.retryLikeProducer(f.Watch("h", fakeEndpoints{"192.0.2.1:9092", "192.0.2.1:50000"}))
			f.retryLikeProducer(f.Watch("h", fakeEndpoints{"127.0.0.1:9093", "127.0.0.1:50000"}))
		}},
		{"a producer that waits for an election", func(f *fixture) {
			c := f.connect("h")
			f.repeatForAMinute(time.Second, func() { lookUpLeaders(c, true, thisNode, -1) })
		}},
		{"a client that refreshes its metadata slowly", func(f *fixture) {
			c := f.connect("h")
			f.repeatForAMinute(15*time.Second, func() { lookUpLeaders(c, true, thisNode) })
		}},
	})
}

func TestWatcherWarnsHourlyPerHost(t *testing.T) {
	checkWarnings(t, 3, []scenario{{"two hosts, one of them for over an hour", func(f *fixture) {
		f.retryLikeProducer(f.connect("other"))
		for range warningMuteDuration/time.Minute + 1 {
			f.retryLikeProducer(f.connect("h"))
		}
	}}})
}

// A Watcher that tracks trackedHostsMax hosts cannot record that a further host has reached the
// advertised address. A warning could then be false, so the Watcher must log none until the tracked
// hosts have expired.
func TestWatcherLimitsTrackedHosts(t *testing.T) {
	f := newFixture()
	for i := range 2 * trackedHostsMax {
		lookUpCoordinator(f.connect(fmt.Sprint(i)), thisNode)
	}

	f.connect("h", &kmsg.FetchRequest{})
	if len(f.hosts) != trackedHostsMax {
		t.Errorf("%d hosts are tracked, want %d", len(f.hosts), trackedHostsMax)
	}

	f.retryLikeProducer(f.connect("h"))
	if f.warningCount() != 0 {
		t.Error("the Watcher warned about a host beyond the tracking limit, want no warning")
	}

	f.advance(2 * warningMuteDuration)
	f.retryLikeProducer(f.connect("h"))
	if f.warningCount() != 1 {
		t.Errorf("got %d warnings after the hosts expired, want 1", f.warningCount())
	}
}
