package node

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/admin"
	"github.com/multiraftd/multiraftd/router/kafka"
)

// defaultKafkaConnectionsMax limits Kafka connections if no limit is configured and the system's
// memory and open file limit are unknown.
const defaultKafkaConnectionsMax = 4096

func (c *Config) validateKafka(reportProblem func(string, ...any)) {
	if n := len(c.KafkaAddrs); n > admin.KafkaAddrsMax {
		reportProblem("--kafka-addr lists %d addresses: the maximum is %d", n, admin.KafkaAddrsMax)
	}

	if n := len(c.AdvertiseKafka); n > 0 && n != len(c.KafkaAddrs) {
		reportProblem("--advertise-kafka lists %d addresses, but --kafka-addr lists %d: "+
			"set one advertised address for each listener", n, len(c.KafkaAddrs))
		return
	}

	for i, addr := range c.KafkaAddrs {
		advertised := addr
		if len(c.AdvertiseKafka) > 0 {
			advertised = c.AdvertiseKafka[i]
		}

		if err := checkAddr(addr); err != nil {
			reportProblem("--kafka-addr %q: %v", addr, err)
		} else if err := checkAddr(advertised); err != nil {
			reportProblem("--advertise-kafka %q: %v", advertised, err)
		} else if isWildcardAddr(advertised) {
			reportProblem(
				"--advertise-kafka must be a host:port that Kafka clients can connect to, "+
					"not the wildcard address %s", advertised)
		}
	}
}

// checkKafkaPortsFree binds and releases each Kafka address, so that Start fails early if a port is
// in use. The ports then stay closed until the node can serve Kafka clients. An early client
// therefore gets "connection refused" instead of hanging.
func (n *Node) checkKafkaPortsFree(ctx context.Context) error {
	advertised := make([]string, len(n.cfg.KafkaAddrs))
	n.cfg.KafkaAddrs = slices.Clone(n.cfg.KafkaAddrs)
	for i, addr := range n.cfg.KafkaAddrs {
		lis, err := n.cfg.listenWithRetry(ctx, addr)
		if err != nil {
			return fmt.Errorf("--kafka-addr: %w", err)
		}
		advertised[i], n.cfg.KafkaAddrs[i] = boundAddr(addr, lis), lis.Addr().String()
		if err := lis.Close(); err != nil {
			return err
		}
	}

	if len(n.cfg.AdvertiseKafka) == 0 {
		n.cfg.AdvertiseKafka = advertised
	}
	return nil
}

// KafkaAddrs returns the advertised addresses for Kafka clients. The list is empty if the Kafka
// protocol is disabled.
func (h *sharedNodeState) KafkaAddrs() []string {
	if changed := h.advertisedKafkaAddrs.Load(); changed != nil {
		return slices.Clone(*changed)
	}
	return slices.Clone(h.cfg.AdvertiseKafka)
}

// kafkaListenersToRegister returns the name of each Kafka listener, and whether it requires
// authentication.
func (r *registration) kafkaListenersToRegister() (names []string, requiresAuth []bool) {
	for _, l := range r.cfg.KafkaListeners {
		names = append(names, l.Name)
		requiresAuth = append(requiresAuth, len(l.SASL) > 0 || l.clientAuth() == clientAuthRequired)
	}
	return names, requiresAuth
}

// errKafkaNotListening is the readiness error of a node that has not opened its Kafka listeners
// yet. Readiness waits for them, because Kafka clients may connect as soon as the node is ready.
var errKafkaNotListening = errors.New("the Kafka listeners are not open yet")

// isKafkaReady reports whether the node has opened all of its Kafka listeners.
func (r *registration) isKafkaReady() bool {
	return len(r.cfg.KafkaAddrs) == 0 || r.kafkaListening.Load()
}

// serveKafka waits until the node's Kafka addresses are registered in the cluster metadata, and
// then opens the Kafka listeners. They stay open until Close.
func (n *Node) serveKafka(ctx context.Context) {
	if len(n.cfg.KafkaAddrs) == 0 || !n.awaitKafkaRegistration(ctx) {
		return
	}

	for i, addr := range n.cfg.KafkaAddrs {
		lis, err := n.cfg.listenWithRetry(ctx, addr)
		if err != nil {
			n.failOnKafkaError(ctx, err)
			return
		}

		lis = n.limitDescriptors(lis, currentDescriptorLimits().kafka)
		n.backgroundLoops.Go(func() { n.failOnKafkaError(ctx, n.kafkaServer.Serve(lis, i)) })
	}

	n.kafkaListening.Store(true)
	n.cfg.Logger.Info("serving Kafka clients", "addr", n.cfg.KafkaAddrs, "told", n.KafkaAddrs())
}

func (n *Node) failOnKafkaError(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		n.fail(fmt.Errorf("--kafka-addr: %w", err))
	}
}

// awaitKafkaRegistration waits until the node's Kafka addresses are registered, and Config.Prepare
// has returned. It returns false if ctx is done first.
func (n *Node) awaitKafkaRegistration(ctx context.Context) bool {
	return awaitStartupStep(ctx, func() bool {
		meta := n.core.Table().Meta
		return !isVersionAboutToRise(meta) && n.isRegistered(meta) && n.startup.isPrepared.Load()
	})
}

// isVersionAboutToRise reports whether the metadata is below raftcore.OldestRunningVersion only until
// the controller raises it. While a node runs the previous release, that can take a finalization. The
// controller gives this node leaderships meanwhile, so Kafka clients must be able to reach it.
func isVersionAboutToRise(meta *metadata.State) bool {
	return meta.VersionInUse(raftcore.OldestRunningVersion) > meta.Version()
}

func (n *Node) newKafkaServer() *kafka.Server {
	limit := n.cfg.clientConnectionLimit()
	if limit == 0 {
		limit = defaultKafkaConnectionsMax
	}

	return kafka.NewServer(kafka.Config{
		Broker:                n.broker.NewLocal(n.memoryBudget.receiveBufferBytesMax),
		Listeners:             n.cfg.kafkaListenerSecurity(n.certs),
		AutoCreateTopics:      !n.cfg.KafkaNoAutoCreate,
		DataDir:               n.cfg.DataDir,
		ProducerExpiry:        n.cfg.ProducerExpiry,
		Authorizer:            n.authorizer,
		PasswordAuthenticator: n.passwordVerifier,
		OAuthTokenChecker:     n.oauthTokenChecker,
		ConnectionsMax:        limit,
		Counters:              &n.counters.kafka,
		LoadSheddingCounters:  &n.counters.router.Shed,
		Logger:                n.cfg.Logger,
	})
}
