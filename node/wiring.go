package node

import (
	"context"
	"fmt"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/node/tracing"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/api"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/kafka"
	"github.com/multiraftd/multiraftd/transport"
)

// counters are those of all rooms of one node.
type counters struct {
	store  store.Counters
	core   raftcore.Counters
	actors actors.Counters
	router dispatch.Counters
	kafka  kafka.Counters
	quotas access.QuotaCounters
	certs  certCounters
}

func (h *host) counterSources() []counterSource {
	return []counterSource{h.peers.Counters(), &h.counters.store, &h.counters.core, &h.counters.actors, &h.counters.router, &h.counters.kafka, &h.counters.quotas, &h.counters.certs, linesLost(h.cfg.LogLinesLost), h.audit}
}

// linesLost is Config.LogLinesLost as a counter.
type linesLost func() uint64

// Each is part of counterSource.
func (l linesLost) Each(f func(name, label, value, help string, v uint64)) {
	lost := uint64(0)
	if l != nil {
		lost = l()
	}
	f("stderr_lines_lost_total", "", "", "Log lines dropped because stderr was not read fast enough.", lost)
}

// epoch is what nanos counts from: a difference to it comes from the clock that never goes back.
var epoch = time.Now()

// nanos is the clock of durations.
func nanos() int64 { return int64(time.Since(epoch)) }

// wallClock is the real time, and nanos.
type wallClock struct{}

// NowMillis is part of actors.Clock.
func (wallClock) NowMillis() int64 { return time.Now().UnixMilli() }

// SteadyMillis is part of actors.Clock.
func (wallClock) SteadyMillis() int64 { return time.Since(epoch).Milliseconds() }

// sender gives the rooms' typed ids to the transport, which knows numbers.
type sender struct{ t *transport.Transport }

// Send is part of actors.Sender. An append without entries only tells a follower what is committed, and so does the next one
// with entries: it may wait for that. In the metadata group it goes at once: routers wait for that news.
func (s sender) Send(to raftcore.NodeID, env *raftv1.Envelope) {
	if env.GetType() == raftv1.MessageType_MESSAGE_TYPE_APPEND && len(env.GetEntries()) == 0 && env.GetGroupId() != uint64(raftcore.MetadataGroup) {
		s.t.SendLater(uint64(to), env)
		return
	}
	s.t.Send(uint64(to), env)
}

// Carry is part of actors.Carrier.
func (s sender) Carry(to raftcore.NodeID, env *raftv1.Envelope, beside []trace.Carried) {
	s.t.Carry(uint64(to), env, beside)
}

// SendSnapshot is part of actors.SnapshotSender.
func (s sender) SendSnapshot(to raftcore.NodeID, source *actors.SnapshotSource) {
	s.t.SendSnapshot(uint64(to), source)
}

// SendControl is part of dispatch.Sender.
func (s sender) SendControl(to raftcore.NodeID, c *raftv1.Control) { s.t.SendControl(uint64(to), c) }

// SendReport is part of dispatch.Sender.
func (s sender) SendReport(to raftcore.NodeID, r *raftv1.NodeReport) { s.t.SendReport(uint64(to), r) }

func (h *host) identity() store.Node {
	h.idMu.Lock()
	defer h.idMu.Unlock()
	return h.id
}

func (h *host) setIdentity(id store.Node) {
	h.idMu.Lock()
	defer h.idMu.Unlock()
	h.id = id
}

func (n *Node) servicesConfig() api.ServicesConfig {
	return api.ServicesConfig{
		Core: n.core, Cluster: n.self.Cluster, Recovery: n.self.Recovery, Start: n.self.Start, BootID: n.self.BootID, Counters: &n.counters.router, Logger: n.cfg.Logger,
		RecordBytesMax: n.cfg.RecordBytesMax, BatchBytesMax: appendBytesMax, ElectionTimeout: n.cfg.ElectionTimeout,
		AdmittedBytesMax: int64(n.budget.admitted), PartitionBytesMax: int64(n.budget.partition), OutflowBytesMax: n.budget.outflow,
		Failed: n.done, Space: &n.space, TLS: n.certs.client, KafkaAddrs: n.cfg.AdvertiseKafka, KafkaOpen: n.kafkaOpen, LagInterval: n.cfg.LagInterval,
		Gate: n.gate, Passwords: n.passwords, Quotas: n.quotas, Proven: n.proven, TakesPlaintext: n.cfg.TLSOptional, Login: n.cfg.loginHeader(),
		Tracing: api.TracingConfig{Tracer: n.tracer, Headers: n.tracer.Samples(), Traces: n.tracer},
	}
}

func (n *Node) serverConfig() api.ServerConfig {
	return api.ServerConfig{Tracer: n.tracer, TLS: n.certs.client, ConnectionsMax: n.cfg.connectionsMax(), IsNode: n.peers.IsNode,
		PartialBytesMax: n.budget.partial, Logger: n.cfg.Logger}
}

// startTracing makes the tracer of a node that knows who it is.
func (n *Node) startTracing(ctx context.Context) (err error) {
	cfg := n.cfg.Tracing
	cfg.Service, cfg.Version = "multiraftd", n.cfg.Version
	cfg.Node, cfg.Instance = uint64(n.self.NodeID), fmt.Sprintf("%s/%d", n.self.Cluster, n.self.NodeID)
	n.tracer, err = tracing.New(ctx, cfg)
	return err
}

// traceCloseTimeout bounds how long a node that stops waits for its last spans to be exported.
const traceCloseTimeout = 2 * time.Second

// stopTracing exports what is left. A collector that does not take it is no failure of the node, and only reported.
func (n *Node) stopTracing() {
	ctx, cancel := context.WithTimeout(context.Background(), traceCloseTimeout)
	defer cancel()
	if err := n.tracer.Close(ctx); err != nil {
		n.cfg.Logger.Warn("cannot export the remaining trace spans at shutdown", "err", err)
	}
}
