package router

import (
	"context"
	"time"

	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/grpcapi"
)

// Serve listens on addr and serves the given services until ctx is canceled, then shuts down
// gracefully. It returns an error if it cannot listen on addr or accept connections.
func Serve(ctx context.Context, addr string, services ...Service) error {
	return grpcapi.Serve(ctx, addr, services...)
}

type (
	// Service is a gRPC service that [Serve] can serve.
	Service = grpcapi.Service
	// Services implements the client-facing gRPC services of one node. It validates each request
	// and passes it to a local replica, or forwards it to the node that can handle it.
	Services = grpcapi.Services
)

// ServicesConfig holds the dependencies and limits of [Services].
type ServicesConfig struct {
	Core     *Core
	Cluster  string // the cluster's UUID
	Start    uint64 // a counter that increases each time the node starts
	Counters *Counters
	// RecordBytesMax limits the size of a record's key, value and headers together. BatchBytesMax
	// limits the size of a batch. Neither may exceed the maximum size of a Raft log entry.
	RecordBytesMax, BatchBytesMax int
	// ElectionTimeout is the Raft election timeout. A read fails after its replica has had no
	// leader for ten election timeouts.
	ElectionTimeout time.Duration
}

// NewServices creates the gRPC services of a node.
func NewServices(cfg ServicesConfig) *Services {
	return grpcapi.NewServices(grpcapi.ServicesConfig{
		Core:            cfg.Core,
		Cluster:         cfg.Cluster,
		Start:           cfg.Start,
		Counters:        cfg.Counters,
		RecordBytesMax:  cfg.RecordBytesMax,
		BatchBytesMax:   cfg.BatchBytesMax,
		ElectionTimeout: cfg.ElectionTimeout,
	})
}

// These types make up the actor system that executes the requests of the gRPC services.
type (
	// Core is the deterministic actor system of a node. It consists of the Router actor and its
	// children, including the log writer, the clock and one actor per replica.
	Core = dispatch.Core
	// Config holds the dependencies and settings of a [Core].
	Config = dispatch.Config
	// Sender sends messages to other nodes. It may drop messages and must never block.
	Sender = dispatch.Sender
	// Counters holds the router metrics of one node.
	Counters = dispatch.Counters
	// Tables holds the latest routing table that the Router actor published. Create it with
	// [NewTables].
	Tables = dispatch.Tables
)

// StartCore starts the Router actor, which starts the replicas that it finds in the node's store.
func StartCore(cfg Config) *Core { return dispatch.StartCore(cfg) }

// NewTables returns a [Tables] that holds an empty routing table.
func NewTables() *Tables { return dispatch.NewTables() }
