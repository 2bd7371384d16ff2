package node

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"strings"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func handshakeRequest(h *raftv1.Handshake) *raftv1.ExchangeRequest {
	return &raftv1.ExchangeRequest{Message: &raftv1.ExchangeRequest_Handshake{Handshake: h}}
}

func frameRequest(f *raftv1.Frame) *raftv1.ExchangeRequest {
	return &raftv1.ExchangeRequest{Message: &raftv1.ExchangeRequest_Frame{Frame: f}}
}

// sendOnExchangeStream opens an Exchange stream (the gRPC stream that carries Raft messages between
// nodes) and sends the given messages. It returns the error that ends the stream. A single message
// is taken to be a handshake, so in that case it waits only for the first response.
func (s *hostileClient) sendOnExchangeStream(to raftcore.NodeID, ms ...*raftv1.ExchangeRequest) (err error) {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()

	stream, err := s.raftClient(to).Exchange(ctx)
	if err != nil {
		return err
	}

	for _, m := range ms {
		if err := stream.Send(m); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
	}

	if len(ms) == 1 {
		// The single message is a handshake. The node rejects or acknowledges it in its first
		// response.
		_, err = stream.Recv()
		return err
	}

	for err == nil {
		_, err = stream.Recv()
	}
	return err
}

func (s *hostileClient) sendHandshake(to raftcore.NodeID, h *raftv1.Handshake) error {
	return s.sendOnExchangeStream(to, handshakeRequest(h))
}

// validHandshake returns the handshake that a real node would send. from is the sender's node ID,
// and to is the receiver's.
func (s *hostileClient) validHandshake(from, to raftcore.NodeID) *raftv1.Handshake {
	return &raftv1.Handshake{
		Header:  s.peerIdentityHeader(from),
		StoreId: s.storeIDOf(from),
		ToNode:  uint64(to),
		Version: uint32(raftcore.LatestSupportedVersion),
	}
}

func (s *hostileClient) invalidHandshakeCases() (all []invalidInputCase) {
	add := func(input string, send func() error) {
		all = append(all, invalidInputCase{"RaftService.Exchange", input, s.followerID, send})
	}
	shake := func(input string, mutate func(*raftv1.Handshake)) {
		add(input, func() error {
			h := s.validHandshake(s.secondFollower, s.follower)
			mutate(h)
			return s.sendHandshake(s.follower, h)
		})
	}

	shake("a handshake without header", func(h *raftv1.Handshake) { h.Header = nil })
	shake("another cluster", func(h *raftv1.Handshake) { h.Header.ClusterId = "another" })
	shake("from node 0", func(h *raftv1.Handshake) { h.Header.FromNode = 0 })
	shake("from the node itself", func(h *raftv1.Handshake) { h.Header.FromNode = uint64(s.follower) })
	shake("to another node", func(h *raftv1.Handshake) { h.ToNode = uint64(s.leader) })
	shake("from another node's store", func(h *raftv1.Handshake) { h.StoreId = s.storeIDOf(s.leader) })
	shake("from another node", func(h *raftv1.Handshake) { h.Header.FromNode = uint64(s.leader) })
	shake("from no store", func(h *raftv1.Handshake) { h.StoreId = "" })
	shake("start number 0", func(h *raftv1.Handshake) { h.Header.StartNumber = 0 })
	shake("a lower start number", func(h *raftv1.Handshake) { h.Header.StartNumber = 1 })
	shake("the same start number with another boot id", func(h *raftv1.Handshake) {
		h.Header.BootId = bytes.Repeat([]byte{7}, 16)
	})
	shake("a boot id of 3 bytes", func(h *raftv1.Handshake) { h.Header.BootId = []byte("abc") })
	shake("a build from before the version in use", func(h *raftv1.Handshake) { h.Version = uint32(raftcore.Version2) })
	shake("a handshake of 1 MiB", func(h *raftv1.Handshake) { h.StoreId = strings.Repeat("s", 1<<20) })
	add("17 nodes that nobody knows", func() error {
		ctx, cancel := context.WithCancel(s.ctx)
		defer cancel()

		var last error
		for id := range uint64(17) {
			stream, err := raftv1.NewRaftServiceClient(s.dial(s.peerAddr(s.follower))).Exchange(ctx)
			if err != nil {
				return err
			}

			h := s.validHandshake(s.secondFollower, s.follower)
			h.Header.FromNode = 100 + id
			h.Header.StartNumber = math.MaxUint64
			h.StoreId = "another"
			if err := stream.Send(handshakeRequest(h)); err != nil {
				return err
			}

			_, last = stream.Recv()
			if last != nil {
				return last
			}
		}

		return nil
	})

	after := func(input string, ms ...*raftv1.ExchangeRequest) {
		add(input, func() error {
			h := s.validHandshake(s.secondFollower, s.follower)
			h.Header.FromNode = 99
			h.Header.StartNumber = 5
			h.StoreId = "another"
			return s.sendOnExchangeStream(s.follower, append([]*raftv1.ExchangeRequest{handshakeRequest(h)}, ms...)...)
		})
	}

	add("nothing in the first message", func() error {
		return s.sendOnExchangeStream(s.follower, &raftv1.ExchangeRequest{})
	})
	add("a frame before the handshake", func() error {
		return s.sendOnExchangeStream(s.follower, frameRequest(&raftv1.Frame{Header: s.peerIdentityHeader(s.leader)}))
	})
	after("a second handshake", handshakeRequest(&raftv1.Handshake{}))
	after("nothing in a later message", &raftv1.ExchangeRequest{})
	after("a frame without header", frameRequest(&raftv1.Frame{}))
	after("a frame of another node", frameRequest(&raftv1.Frame{Header: s.peerIdentityHeader(s.leader)}))
	after("a frame of 100000 empty envelopes", frameRequest(&raftv1.Frame{Envelopes: emptyEnvelopes(100_000)}))
	return all
}

func emptyEnvelopes(n int) []*raftv1.Envelope {
	es := make([]*raftv1.Envelope, n)
	for i := range es {
		es[i] = &raftv1.Envelope{}
	}
	return es
}

// sendFrame sends a frame (a batch of Raft messages) to one node while posing as another node. The
// receiver keeps one stream per peer, so the forged stream replaces the real one. sendFrame
// therefore waits afterward until the real node has reconnected.
func (s *hostileClient) sendFrame(from, to raftcore.NodeID, f *raftv1.Frame) error {
	header := s.stoppedNodeHeader
	up := s.Nodes[from] != nil
	if up {
		header = s.peerIdentityHeader(from)
	}

	stream, err := s.raftClient(to).Exchange(s.ctx)
	if err != nil {
		return err
	}

	f.Header = header
	for _, m := range []*raftv1.ExchangeRequest{
		handshakeRequest(&raftv1.Handshake{
			Header:  header,
			StoreId: s.storeIDOf(from),
			ToNode:  uint64(to),
			Version: uint32(raftcore.LatestSupportedVersion),
		}),
		frameRequest(f),
	} {
		if err := stream.Send(m); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
	}

	if err := stream.CloseSend(); err != nil {
		return err
	}

	// Read until the stream ends. The receiver may end it early, when the impersonated node
	// reconnects with its own stream.
	for err == nil {
		_, err = stream.Recv()
	}

	if up {
		testkit.Eventually(s.t, "the real node has reconnected its Exchange stream", func() bool {
			return s.Nodes[from].peerTransport.Connected(uint64(to))
		})
	}
	return nil
}

// frameCaseBuilder builds test cases that each send one invalid Raft message or heartbeat.
type frameCaseBuilder struct {
	*hostileClient
	cases *[]invalidInputCase
}

// addCaseFromLeader adds a test case that impersonates the leader and sends a Raft message to the
// follower. mutate makes the message invalid.
func (f frameCaseBuilder) addCaseFromLeader(input string, mutate func(*raftv1.Envelope)) {
	f.addEnvelopeCase(input, f.leaderID, f.followerID, mutate)
}

func (f frameCaseBuilder) addCaseFromFollower(input string, mutate func(*raftv1.Envelope)) {
	f.addEnvelopeCase(input, f.followerID, f.leaderID, mutate)
}

func (f frameCaseBuilder) addCaseFromSecondFollower(input string, mutate func(*raftv1.Envelope)) {
	f.addEnvelopeCase(input, func() raftcore.NodeID { return f.secondFollower }, f.followerID, mutate)
}

func (f frameCaseBuilder) addEnvelopeCase(
	input string, from, to func() raftcore.NodeID, mutate func(*raftv1.Envelope),
) {
	*f.cases = append(*f.cases, invalidInputCase{"RaftService.Exchange", input, to, func() error {
		h := f.replicaMessageHeader(from(), to())
		b := f.replicaStatus(to(), f.partitionRaftGroup)
		e := &raftv1.Envelope{
			GroupId:     h.GetGroupId(),
			FromReplica: h.GetFromReplica(),
			ToReplica:   h.GetToReplica(),
			Term:        b.Term,
		}

		mutate(e)
		return f.sendFrame(from(), to(), &raftv1.Frame{Envelopes: []*raftv1.Envelope{e}})
	}})
}

func (f frameCaseBuilder) addHeartbeatCase(
	input string, from, to func() raftcore.NodeID, mutate func(*raftv1.GroupHeartbeat),
) {
	*f.cases = append(*f.cases, invalidInputCase{"RaftService.Exchange", input, to, func() error {
		h := f.replicaMessageHeader(from(), to())
		b := f.replicaStatus(to(), f.partitionRaftGroup)
		e := &raftv1.GroupHeartbeat{
			GroupId:     h.GetGroupId(),
			FromReplica: h.GetFromReplica(),
			ToReplica:   h.GetToReplica(),
			Term:        b.Term,
		}

		mutate(e)
		return f.sendFrame(from(), to(), &raftv1.Frame{Heartbeats: []*raftv1.GroupHeartbeat{e}})
	}})
}
