package api

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

// Backend is what the services need of a Core.
type Backend broker.Backend

// ServicesConfig says what the services work with.
type ServicesConfig struct {
	Core    Backend
	Cluster string // its UUID
	// Recovery is the number of the latest recovery of the cluster that the node's store has been through; 0 = none.
	Recovery uint64
	Start    uint64 // the node's start number
	// BootID is told in the headers of answers to canonical RPCs; optional.
	BootID   []byte
	Counters *dispatch.Counters
	Logger   *slog.Logger // nil = nothing
	// RecordBytesMax is the largest record taken, in bytes of key, value and headers; BatchBytesMax the largest
	// batch. Neither may be above what a replica takes as an entry.
	RecordBytesMax, BatchBytesMax int
	// AdmittedBytesMax bounds the appends and commands that this node has taken and not ended; 0 = 256 MiB. PartitionBytesMax
	// bounds them for one partition; 0 = 64 MiB. Less saves memory, and refuses clients that have more in flight (OVERLOADED).
	// Neither may be below BatchBytesMax.
	AdmittedBytesMax, PartitionBytesMax int64
	// Space of the disk, with what there is to say about it; nil = always enough.
	Space *actors.Space
	// Login is what the node shows to others when it acts for itself, as the header authorization has it; empty = its certificate alone.
	Login string
	// TakesPlaintext says that clients need no TLS though the node has it, for now.
	TakesPlaintext bool
	// Proven says that the node's certificate for clients is bound to it.
	Proven func() bool
	// Failed is closed when the replicas will answer nothing any more: Close then does not wait for them.
	// nil = never.
	Failed <-chan struct{}
	// KafkaAddrs are where the node serves Kafka's clients, or will when the cluster's version lets it.
	KafkaAddrs []string
	// KafkaOpen says whether clients can come there, if they are to by now; nil = they can.
	KafkaOpen func() bool
	// Gate says who may do what, and Passwords who logs in; nil = as the metadata say.
	Gate      *access.Gate
	Passwords *access.Passwords
	// Quotas meter what users append and read; nil = as the metadata say.
	Quotas *access.Quotas
	// Tracing observes; its zero value does not.
	Tracing TracingConfig
	// TLS has the certificates for connections to the client addresses of other nodes. nil = plaintext.
	TLS *tlsfiles.Files
	// ElectionTimeout of the groups: reads give a replica without leader ten of them.
	ElectionTimeout time.Duration
	// OutflowBytesMax bounds what has been made for clients and not been taken by them; half of it for those of one host.
	// 0 = 64 MiB. Half of it must hold what one read may answer.
	OutflowBytesMax int
	// LagInterval is between two looks at how far the consumer groups are behind that the node coordinates. Members are judged by six of
	// them at least. 0 = 10 s.
	LagInterval time.Duration
}

// Services are LogService, AdminService and ConsumerService of one node, and what its transport asks for the canonical peer
// RPCs. Each handler calls one operation of the broker core and converts its error to a gRPC status.
type Services struct {
	*shared
	unimplemented
	logService
	adminService
	consumerService
	accessService

	closing sync.Once
}

// shared holds what all handlers and interceptors of a node use.
type shared struct {
	cfg    *ServicesConfig
	broker *broker.Broker
	remote *remote
}

// handle runs a broker operation for a unary call.
func handle[Req, Resp any](ctx context.Context, req Req, op func(context.Context, Req) (Resp, error)) (Resp, error) {
	resp, err := op(withOrigin(ctx), req)
	return resp, statusError(err)
}

// unimplemented answers calls that a newer proto has.
type unimplemented struct {
	multiraftv1.UnimplementedLogServiceServer
	multiraftv1.UnimplementedAdminServiceServer
	multiraftv1.UnimplementedConsumerServiceServer
	multiraftv1.UnimplementedAccessServiceServer
}

// NewServices returns the services of a node. They run until Close.
func NewServices(cfg ServicesConfig) *Services {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	meta := func() *metadata.State { return cfg.Core.Table().Meta }
	if cfg.Gate == nil {
		cfg.Gate = access.NewGate(access.Config{Meta: meta})
	}
	if cfg.Passwords == nil {
		cfg.Passwords = access.NewPasswords(meta)
	}
	if cfg.Quotas == nil {
		cfg.Quotas = access.NewQuotas(meta, time.Now, new(access.QuotaCounters))
	}
	s := &shared{cfg: &cfg, remote: &remote{cfg: &cfg, conns: newConns(cfg.TLS, cfg.Proven)}}
	s.broker = broker.New(broker.Config{
		Core: cfg.Core, Remote: s.remote, Counters: cfg.Counters, Gate: cfg.Gate, Quotas: cfg.Quotas, Space: cfg.Space, Failed: cfg.Failed,
		Tracer: cfg.Tracing.Tracer, TraceHeaders: cfg.Tracing.Headers,
		Cluster: cfg.Cluster, Recovery: cfg.Recovery, Start: cfg.Start, TakesPlaintext: cfg.TakesPlaintext, Proven: cfg.Proven,
		KafkaAddrs: cfg.KafkaAddrs, KafkaOpen: cfg.KafkaOpen,
		RecordBytesMax: cfg.RecordBytesMax, BatchBytesMax: cfg.BatchBytesMax,
		AdmittedBytesMax: cfg.AdmittedBytesMax, PartitionBytesMax: cfg.PartitionBytesMax, OutflowBytesMax: cfg.OutflowBytesMax,
		ElectionTimeout: cfg.ElectionTimeout, LagInterval: cfg.LagInterval,
	})
	return &Services{
		shared: s, logService: logService{shared: s}, adminService: adminService{s}, consumerService: consumerService{s}, accessService: accessService{s},
	}
}

// Close refuses new calls, waits for what is in flight, for a short time, and ends the rest as unknown.
// Calling it again does nothing.
func (s *Services) Close() {
	s.closing.Do(func() {
		s.broker.Close()
		s.remote.conns.close()
	})
}

// Register is part of Service.
func (s *Services) Register(r grpc.ServiceRegistrar) {
	multiraftv1.RegisterLogServiceServer(r, s)
	multiraftv1.RegisterAdminServiceServer(r, s)
	multiraftv1.RegisterConsumerServiceServer(r, s)
	multiraftv1.RegisterAccessServiceServer(r, s)
}
