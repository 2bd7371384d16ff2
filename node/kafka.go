package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/api"
	"github.com/multiraftd/multiraftd/router/kafka"
)

// kafkaConnectionsMax is how many connections an address for Kafka's clients takes, unless the configuration says otherwise.
const kafkaConnectionsMax = 4096

func (c *Config) validateKafka(bad func(string, ...any)) {
	if n := len(c.KafkaAddrs); n > api.KafkaAddrsMax {
		bad("--kafka-addr lists %d addresses: the maximum is %d", n, api.KafkaAddrsMax)
	}
	if n := len(c.AdvertiseKafka); n > 0 && n != len(c.KafkaAddrs) {
		bad("--advertise-kafka lists %d addresses, but --kafka-addr lists %d: set one advertised address for each listener", n, len(c.KafkaAddrs))
		return
	}
	for i, addr := range c.KafkaAddrs {
		told := addr
		if len(c.AdvertiseKafka) > 0 {
			told = c.AdvertiseKafka[i]
		}
		if err := checkAddr(addr); err != nil {
			bad("--kafka-addr %q: %v", addr, err)
		} else if err := checkAddr(told); err != nil {
			bad("--advertise-kafka %q: %v", told, err)
		} else if isEveryAddr(told) {
			bad("--advertise-kafka must be a host:port that Kafka clients can connect to, not the wildcard address %s", told)
		}
	}
}

// probeKafka takes the addresses for Kafka's clients for a moment, so that a port in use is told at once. They are served later:
// clients are refused until then, rather than accepted and left without an answer.
func (n *Node) probeKafka(ctx context.Context) error {
	told := make([]string, len(n.cfg.KafkaAddrs))
	n.cfg.KafkaAddrs = slices.Clone(n.cfg.KafkaAddrs)
	for i, addr := range n.cfg.KafkaAddrs {
		lis, err := listenPatiently(ctx, addr)
		if err != nil {
			return fmt.Errorf("--kafka-addr: %w", err)
		}
		told[i], n.cfg.KafkaAddrs[i] = boundAddr(addr, lis), lis.Addr().String()
		if err := lis.Close(); err != nil {
			return err
		}
	}
	if len(n.cfg.AdvertiseKafka) == 0 {
		n.cfg.AdvertiseKafka = told
	}
	return nil
}

// KafkaAddrs returns the advertised addresses for Kafka clients. The list is empty if the Kafka
// protocol is disabled.
func (h *host) KafkaAddrs() []string { return slices.Clone(h.cfg.AdvertiseKafka) }

// kafkaRecorded says whether metadata have the node's addresses for Kafka's clients. Before Version4 they need not.
func (r *registration) kafkaRecorded(rec *metav1.Node) bool {
	return !r.core.Version().Has(raftcore.FeatureKafkaListener) || slices.Equal(rec.GetKafkaAddrs(), r.cfg.AdvertiseKafka)
}

// kafkaAddrs are those to register.
func (r *registration) kafkaAddrs() []string {
	if !r.core.Version().Has(raftcore.FeatureKafkaListener) {
		return nil
	}
	return r.cfg.AdvertiseKafka
}

// errKafkaClosed is why a node is not ready: who reads that it is may start a client at once.
var errKafkaClosed = errors.New("the Kafka listeners are not open yet")

// kafkaOpen says whether the node serves Kafka's clients, if it is to.
func (r *registration) kafkaOpen() bool {
	return len(r.cfg.KafkaAddrs) == 0 || !r.core.Version().Has(raftcore.FeatureKafkaListener) || r.kafkaServed.Load()
}

// serveKafka serves Kafka's clients from when others can tell them of this node until Close.
func (n *Node) serveKafka(ctx context.Context) {
	if len(n.cfg.KafkaAddrs) == 0 || !n.awaitKafka(ctx) {
		return
	}
	for i, addr := range n.cfg.KafkaAddrs {
		lis, err := listenPatiently(ctx, addr)
		if err != nil {
			n.kafkaFailed(ctx, err)
			return
		}
		n.loops.Go(func() { n.kafkaFailed(ctx, n.kafka.Serve(lis, i)) })
	}
	n.kafkaServed.Store(true)
	n.cfg.Logger.Info("serving Kafka clients", "addr", n.cfg.KafkaAddrs, "told", n.cfg.AdvertiseKafka)
}

func (n *Node) kafkaFailed(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		n.fail(fmt.Errorf("--kafka-addr: %w", err))
	}
}

// awaitKafka waits until this node's addresses are recorded.
func (n *Node) awaitKafka(ctx context.Context) bool {
	t := time.NewTicker(registerInterval)
	defer t.Stop()
	for told := false; ; {
		v, meta := n.core.Version(), n.core.Table().Meta
		if v.Has(raftcore.FeatureKafkaListener) && n.registered(meta) {
			return true
		}
		if known, behind := meta.KnownByAll(); !told && !v.Has(raftcore.FeatureKafkaListener) && len(meta.Nodes()) > 0 {
			told = true
			n.cfg.Logger.Warn("Kafka clients cannot connect until the cluster version (like Kafka's metadata.version) is raised: upgrade all nodes, then run mrctl cluster finalize",
				"version", v, "needs", raftcore.FeatureKafkaListener.Version(), "known_by_all", known, "earlier_builds", behind)
		}
		select {
		case <-ctx.Done():
			return false
		case <-t.C:
		}
	}
}

func (n *Node) newKafka() *kafka.Server {
	most := n.cfg.connectionsMax()
	if most == 0 {
		most = kafkaConnectionsMax
	}
	return kafka.NewServer(kafka.Config{Broker: n.services.Direct(n.budget.partial), TLS: n.certs.client, AutoCreate: !n.cfg.KafkaNoAutoCreate, DataDir: n.cfg.DataDir,
		Gate: n.gate, Passwords: n.passwords, Tokens: n.tokens, ConnectionsMax: most, Counters: &n.counters.kafka, Shed: &n.counters.router.Shed, Logger: n.cfg.Logger})
}
