package main

import (
	"bytes"
	"context"
	"errors"
	"math"
	"net"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/test/testkit/guardtest"
)

const (
	raftExchangeRPCPath = "/multiraft.raft.v1.RaftService/Exchange"
	heartbeatsPerFrame  = 4000
)

// rawCodec is a gRPC codec that sends already encoded bytes. It saves the flood the cost of
// encoding, so that the flood can keep up with the node.
type rawCodec struct{}

var _ encoding.CodecV2 = rawCodec{}

func (rawCodec) Name() string { return "proto" }

func (rawCodec) Marshal(v any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(v.([]byte))}, nil
}

func (rawCodec) Unmarshal(data mem.BufferSlice, v any) error {
	*v.(*[]byte) = data.Materialize()
	return nil
}

// dialGRPC returns a gRPC connection to addr from the source address t.sourceAddr.
func (t *floodTarget) dialGRPC(addr string) (*grpc.ClientConn, error) {
	dial := func(ctx context.Context, to string) (net.Conn, error) {
		return guardtest.DialTCP(ctx, t.sourceAddr, to)
	}
	return grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(dial),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(rawCodec{}), grpc.MaxCallSendMsgSize(64<<20)))
}

func floodEmptyAppendItems(ctx context.Context, t *floodTarget) error {
	// Seven million encoded, empty AppendItem messages.
	empty := bytes.Repeat([]byte{0x0a, 0}, 7<<20)
	return t.repeatRejectedCall(ctx, func(conn *grpc.ClientConn) error {
		return conn.Invoke(ctx, appendOnceRPCPath, empty, new([]byte))
	})
}

func floodMalformedRequests(ctx context.Context, t *floodTarget) error {
	bytes := []byte{0xff, 0xff, 0xff}
	return t.repeatRejectedCall(ctx, func(conn *grpc.ClientConn) error {
		return conn.Invoke(ctx, appendOnceRPCPath, bytes, new([]byte))
	})
}

// repeatRejectedCall repeats a call on one connection. The node must reject it every time.
func (t *floodTarget) repeatRejectedCall(ctx context.Context, call func(*grpc.ClientConn) error) error {
	conn, err := t.dialGRPC(t.clientAddr)
	if err != nil {
		return err
	}

	for ctx.Err() == nil {
		if call(conn) == nil {
			err = errors.Join(errNotRejected, conn.Close())
			return err
		}
		t.operationCount.Add(1)
	}

	return conn.Close()
}

var errNotRejected = errors.New("what should have been refused was taken")

func floodUnknownRaftGroups(ctx context.Context, t *floodTarget) error {
	var mu sync.Mutex
	next := uint64(1 << 32)
	return t.sendRaftFrames(ctx, heartbeatsPerFrame, func() uint64 {
		mu.Lock()
		defer mu.Unlock()
		next++
		return next
	})
}

func floodRejectedHeartbeats(ctx context.Context, t *floodTarget) error {
	return t.sendRaftFrames(ctx, heartbeatsPerFrame, func() uint64 { return t.raftGroupID })
}

func floodEmptyRaftFrames(ctx context.Context, t *floodTarget) error {
	return t.sendRaftFrames(ctx, 0, nil)
}

// sendRaftFrames opens a node-to-node Raft stream (the Exchange RPC) as an unknown peer, and
// repeatedly sends the same frame of heartbeats.
func (t *floodTarget) sendRaftFrames(ctx context.Context, heartbeats int, nextGroupID func() uint64) (err error) {
	conn, err := t.dialGRPC(t.peerAddr)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()

	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, raftExchangeRPCPath)
	if err != nil {
		return nil // The node refused the stream.
	}

	unknownID := 1_000_000 + t.operationCount.Add(1)
	h := &raftv1.Header{ClusterId: t.clusterID, FromNode: unknownID, StartNumber: 1, BootId: make([]byte, 16)}
	handshake, err := proto.Marshal(&raftv1.ExchangeRequest{
		Message: &raftv1.ExchangeRequest_Handshake{
			Handshake: &raftv1.Handshake{Header: h, StoreId: "another", ToNode: t.nodeID, Version: math.MaxUint32},
		},
	})
	if err != nil {
		return err
	}

	head, err := proto.Marshal(&raftv1.Frame{Header: h})
	if err != nil {
		return err
	}
	if stream.SendMsg(handshake) != nil || stream.RecvMsg(new([]byte)) != nil {
		return nil // The node refused the handshake.
	}

	f := encodeRaftFrame(head, heartbeats, nextGroupID)
	for stream.SendMsg(f) == nil {
		t.operationCount.Add(1)
	}
	return nil // The node closed the stream, or ctx is done.
}

// encodeRaftFrame encodes an ExchangeRequest with the given number of heartbeats.
func encodeRaftFrame(header []byte, heartbeats int, nextGroupID func() uint64) []byte {
	f := bytes.Clone(header)
	var h []byte
	for range heartbeats {
		h = h[:0]
		// Heartbeat fields: Raft group ID, sender, receiver, term.
		for field, v := range []uint64{nextGroupID(), 2, 1, 5} {
			h = protowire.AppendVarint(protowire.AppendTag(h, protowire.Number(field+1), protowire.VarintType), v)
		}
		f = protowire.AppendBytes(protowire.AppendTag(f, 2, protowire.BytesType), h)
	}
	return protowire.AppendBytes(protowire.AppendTag(nil, 2, protowire.BytesType), f)
}
