package grpcapi

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

// ServicesConfig holds the dependencies and limits of [Services].
type ServicesConfig struct {
	Core    Backend
	Cluster string // the cluster's UUID
	// Recovery is the number of the latest disaster recovery that included this node's data, or 0
	// if there was none.
	Recovery uint64
	Start    uint64 // a counter that increases each time the node starts
	// BootID is a random ID that changes each time the node starts. The node sends it in the
	// response headers of Raft RPCs. It is optional.
	BootID   []byte
	Counters *dispatch.Counters
	Logger   *slog.Logger // nil disables logging
	// InKubernetes makes health findings give advice for pods.
	InKubernetes bool
	// RecordBytesMax limits the size of a record's key, value and headers together. BatchBytesMax
	// limits the size of a batch. Neither may exceed the maximum size of a Raft log entry.
	RecordBytesMax, BatchBytesMax int
	// AdmittedBytesMax limits the total size of the appends and commands in flight on this node; 0
	// means 256 MiB. PartitionBytesMax is the limit per partition; 0 means 64 MiB. Requests above a
	// limit fail with OVERLOADED. Neither limit may be below BatchBytesMax.
	AdmittedBytesMax, PartitionBytesMax int64
	// Space reports how full the disk is. nil means that there is always enough space.
	Space *actors.Space
	// Login is the authorization header that the node sends when it calls other nodes on its own
	// behalf. If it is empty, the node authenticates with its certificate only.
	Login string
	// TakesPlaintext is true if the node accepts clients without TLS although TLS is configured.
	TakesPlaintext bool
	// Proven reports whether the node's client-facing TLS certificate contains its node ID.
	Proven func() bool
	// Failed is closed when the node's replicas can no longer respond. Close then does not wait for
	// their responses. The channel may be nil.
	Failed <-chan struct{}
	// KafkaAddrs lists the addresses of the node's Kafka listener.
	KafkaAddrs []string
	// KafkaOpen reports whether the Kafka listener is accepting clients. A nil function counts as true.
	KafkaOpen func() bool
	// RegistryNotes returns the health notes of the schema registry. It may be nil.
	RegistryNotes func() []*multiraftv1.HealthReason
	// RegistryOwnsTopic reports whether the schema registry keeps its data in a topic. Such a topic
	// cannot get more partitions, or the cleanup policy "delete". The function may be nil.
	RegistryOwnsTopic func(topicID uint64) bool
	// Authorizer checks ACLs, and Passwords verifies logins. If nil, they default to using the cluster
	// metadata.
	Authorizer *access.Authorizer
	Passwords  *access.Passwords
	// Quotas enforces the users' append and read quotas. If nil, it defaults to the quotas in the
	// cluster metadata.
	Quotas *access.Quotas
	// Tracing configures tracing. The zero value disables it.
	Tracing TracingConfig
	// TLS holds the certificates with which this node forwards calls to other nodes. nil means
	// plaintext.
	TLS *tlsfiles.Files
	// ElectionTimeout is the Raft election timeout. A read fails after its replica has had no
	// leader for ten election timeouts.
	ElectionTimeout time.Duration
	// OutflowBytesMax limits the total size of the responses that clients have not read yet; 0
	// means 64 MiB. One host may use half of the limit, so the limit must be at least twice the
	// largest read response.
	OutflowBytesMax int
	// LagInterval is the time between lag measurements of the consumer groups that the node
	// coordinates; 0 means 10 s. It takes at least six measurements to decide whether a consumer is
	// making progress.
	LagInterval time.Duration
	// Dial opens the connections on which this node forwards calls to other nodes. nil means TCP.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
}

// NewServices creates a broker and its services, for programs that assemble a node through package
// router. The caller must call Close to stop them.
func NewServices(cfg ServicesConfig) *Services {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}

	meta := func() *metadata.State { return cfg.Core.Table().Meta }
	if cfg.Authorizer == nil {
		cfg.Authorizer = access.NewAuthorizer(access.Config{Meta: meta})
	}
	if cfg.Passwords == nil {
		cfg.Passwords = access.NewPasswords(meta)
	}
	if cfg.Quotas == nil {
		cfg.Quotas = access.NewQuotas(meta, time.Now, new(access.QuotaCounters))
	}

	forwarder := NewForwarder(Config{
		Core: cfg.Core, Cluster: cfg.Cluster, Recovery: cfg.Recovery, Start: cfg.Start, BootID: cfg.BootID,
		Counters: cfg.Counters, Logger: cfg.Logger, Authorizer: cfg.Authorizer, Passwords: cfg.Passwords,
		Tracing: cfg.Tracing,
		Login:   cfg.Login, TLS: cfg.TLS, Proven: cfg.Proven, Dial: cfg.Dial,
	})
	b := broker.New(request.Config{
		Backend:                   cfg.Core,
		RemoteCaller:              forwarder,
		RemoteReader:              forwarder,
		Counters:                  cfg.Counters,
		Authorizer:                cfg.Authorizer,
		Quotas:                    cfg.Quotas,
		DiskSpace:                 cfg.Space,
		ReplicasFailed:            cfg.Failed,
		Tracer:                    cfg.Tracing.Tracer,
		TraceFromRecordHeaders:    cfg.Tracing.Headers,
		ClusterID:                 cfg.Cluster,
		DisasterRecoveryNumber:    cfg.Recovery,
		InKubernetes:              cfg.InKubernetes,
		NodeStartNumber:           cfg.Start,
		AcceptsPlaintext:          cfg.TakesPlaintext,
		HasNodeCert:               cfg.Proven,
		KafkaAddrs:                cfg.KafkaAddrs,
		KafkaListenerOpen:         cfg.KafkaOpen,
		RegistryNotes:             cfg.RegistryNotes,
		RegistryOwnsTopic:         cfg.RegistryOwnsTopic,
		RecordBytesMax:            cfg.RecordBytesMax,
		BatchBytesMax:             cfg.BatchBytesMax,
		NodeInFlightBytesMax:      cfg.AdmittedBytesMax,
		PartitionInFlightBytesMax: cfg.PartitionBytesMax,
		ResponseBufferBytesMax:    cfg.OutflowBytesMax,
		ElectionTimeout:           cfg.ElectionTimeout,
		LagMeasurementInterval:    cfg.LagInterval,
	})

	return NewAdapter(b, forwarder)
}
