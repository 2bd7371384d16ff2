package router_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router"
)

// noPeers implements the Sender and Clock interfaces for a node that has no peers.
type noPeers struct{}

func (noPeers) Send(raftcore.NodeID, *raftv1.Envelope)       {}
func (noPeers) SendControl(raftcore.NodeID, *raftv1.Control) {}

func (noPeers) SendReport(raftcore.NodeID, *raftv1.NodeReport) {}
func (noPeers) NowMillis() int64                               { return time.Now().UnixMilli() }

// startSingleNode starts the actors of a single-node cluster with an in-memory store.
func startSingleNode(counters *router.Counters) (*router.Core, error) {
	kv := store.NewMem()
	b := new(store.Batch)
	store.PutBirth(b, store.Birth{
		Group:   raftcore.MetadataGroup,
		Replica: 1,
		Members: map[raftcore.ReplicaID]raftcore.NodeID{1: 1},
	})

	if err := kv.Commit(b, true); err != nil {
		return nil, err
	}

	return router.StartCore(router.Config{
		Replica: actors.ReplicaConfig{
			Node:     1,
			Start:    1,
			Log:      kv,
			Clock:    noPeers{},
			Counters: &actors.Counters{},
			Core:     &raftcore.Counters{},
			Logger:   slog.New(slog.DiscardHandler),
		},
		Writer: actors.LogWriterConfig{OnFailure: func(error) {}, Counters: &actors.Counters{}},
		Sender: noPeers{}, Tables: router.NewTables(), Counters: counters,
	}), nil
}

// This example serves the gRPC services of a single-node cluster. To run a complete node, use
// package node instead.
func ExampleServe() {
	nodeID, err := serveAndQuery(context.Background(), "127.0.0.1:7071")
	fmt.Println("node", nodeID, err)
}

// serveAndQuery serves a node on addr, asks the node for its ID, and stops it.
func serveAndQuery(ctx context.Context, addr string) (nodeID uint64, err error) {
	var counters router.Counters
	core, err := startSingleNode(&counters)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, core.Stop()) }()

	services := router.NewServices(router.ServicesConfig{Core: core, Cluster: "example", Start: 1, Counters: &counters,
		RecordBytesMax: 1 << 20, BatchBytesMax: 4 << 20, ElectionTimeout: time.Second})

	ctx, cancel := context.WithCancel(ctx)
	served := make(chan error, 1)
	go func() {
		served <- router.Serve(ctx, addr, services)
		cancel() // ends the query if Serve cannot listen
	}()

	nodeID, err = queryNodeID(ctx, addr)
	cancel()
	return nodeID, errors.Join(err, <-served)
}

func queryNodeID(ctx context.Context, addr string) (uint64, error) {
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return 0, err
	}

	admin := multiraftv1.NewAdminServiceClient(conn)
	status, err := admin.NodeStatus(ctx, &multiraftv1.NodeStatusRequest{}, grpc.WaitForReady(true))
	return status.GetNodeId(), errors.Join(err, conn.Close())
}
