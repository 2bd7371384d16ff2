package node

import (
	"bytes"
	"context"
	"errors"
	"net"
	"sync"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/guardtest"
)

// rawExchangeStream is a node-to-node stream (RaftService.Exchange) that sends pre-encoded bytes.
// Without the encoding cost, the test can send messages faster than the node processes them.
type rawExchangeStream struct {
	grpc.ClientStream
	encodedFrameHeader []byte
}

// openStreamAsUnknownPeer opens a peer stream to node 1, posing as a node that is not a cluster
// member.
func (l *inProcessCluster) openStreamAsUnknownPeer(ctx context.Context, id uint64) *rawExchangeStream {
	l.t.Helper()
	stream, err := l.dial(l.peerAddr(1)).NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true},
		"/multiraft.raft.v1.RaftService/Exchange", grpc.ForceCodecV2(rawCodec{}))
	l.must(err)

	h := &raftv1.Header{ClusterId: l.Nodes[1].Cluster(), FromNode: id, StartNumber: 1, BootId: make([]byte, 16)}
	b, err := proto.Marshal(handshakeRequest(&raftv1.Handshake{
		Header:  h,
		StoreId: "another",
		ToNode:  1,
		Version: uint32(raftcore.LatestSupportedVersion),
	}))

	l.must(err)
	l.must(stream.SendMsg(b))
	l.must(stream.RecvMsg(new([]byte)))
	x := &rawExchangeStream{ClientStream: stream}
	x.encodedFrameHeader, err = proto.Marshal(&raftv1.Frame{Header: h})
	l.must(err)
	return x
}

// encodeHeartbeatFrame encodes an ExchangeRequest with one heartbeat for each of n Raft groups.
func (x *rawExchangeStream) encodeHeartbeatFrame(n int, group func(i int) uint64) []byte {
	f := bytes.Clone(x.encodedFrameHeader)
	var h []byte
	for i := range n {
		h = h[:0]
		// The fields are the Raft group ID, the sending and receiving replicas, and the term.
		for field, v := range []uint64{group(i), 2, 1, 5} {
			h = protowire.AppendVarint(protowire.AppendTag(h, protowire.Number(field+1), protowire.VarintType), v)
		}
		f = protowire.AppendBytes(protowire.AppendTag(f, 2, protowire.BytesType), h)
	}
	return protowire.AppendBytes(protowire.AppendTag(nil, 2, protowire.BytesType), f)
}

// floodIncompleteHandshakes opens client connections, peer connections and peer streams, none of
// which complete their handshake.
func floodIncompleteHandshakes(l *inProcessCluster, atPeak func()) {
	var conns []net.Conn
	for _, addr := range []string{l.clientAddr(1), l.peerAddr(1)} {
		for i := range 100 {
			c, err := guardtest.DialTCP(l.ctx, l.floodSourceIP, addr)
			l.must(err)
			_, err = c.Write([]byte(http2.ClientPreface)[:i%len(http2.ClientPreface)])
			l.must(err)
			conns = append(conns, c)
		}
	}

	late := l.counterValue(1, "transport_refused_total", "handshake_timeout")
	ended := make(chan error, 10)
	peer := raftv1.NewRaftServiceClient(l.dial(l.peerAddr(1)))
	for range cap(ended) {
		stream, err := peer.Exchange(l.ctx)
		l.must(err)
		go func() {
			_, err := stream.Recv()
			ended <- err
		}()
	}

	atPeak()
	for _, c := range conns {
		for err := error(nil); err == nil; { // read until the node closes the connection
			_, err = c.Read(make([]byte, 100))
		}
		l.must(c.Close())
	}

	for range cap(ended) {
		if err := <-ended; status.Code(err) != codes.DeadlineExceeded {
			l.t.Errorf("Exchange() without a handshake = %v, want DeadlineExceeded", err)
		}
	}

	if n := l.counterValue(1, "transport_refused_total", "handshake_timeout") - late; n != uint64(cap(ended)) {
		l.t.Errorf("node counted %d handshake timeouts, want %d", n, cap(ended))
	}
}

func floodUnknownRaftGroups(l *inProcessCluster, atPeak func()) {
	const groups, perFrame = 1_000_000, 4000
	ctx, cancel := context.WithCancel(l.ctx)
	defer cancel()

	x := l.openStreamAsUnknownPeer(ctx, 90)
	table := len(l.Nodes[1].core.Table().Groups())
	counted := l.counterValue(1, "router_messages_unknown_group_total", "")
	dropped := l.counterValue(1, "transport_controls_dropped_total", "queue_full")
	stored, err := countStoredRaftGroups(l.Nodes[1])
	l.must(err)
	for n := 0; n < groups; n += perFrame {
		l.must(x.SendMsg(x.encodeHeartbeatFrame(perFrame, func(i int) uint64 { return uint64(1_000_000 + n + i) })))
	}

	testkit.Eventually(l.t, "all messages for unknown groups are counted", func() bool {
		return l.counterValue(1, "router_messages_unknown_group_total", "") == counted+groups
	})

	// The flooding peer never reads the node's "unknown group" replies. The node's send queue
	// therefore fills, and most replies are dropped.
	if d := l.counterValue(1, "transport_controls_dropped_total", "queue_full") - dropped; d < groups/2 {
		l.t.Errorf("node dropped %d control messages to a peer that never reads, want at least %d", d, groups/2)
	}

	more := x.encodeHeartbeatFrame(perFrame, func(i int) uint64 { return uint64(5_000_000 + i) })
	end := repeatInBackground(ctx, func(context.Context) { l.must(x.SendMsg(more)) })
	defer end()

	atPeak()
	end()
	after, err := countStoredRaftGroups(l.Nodes[1])
	l.must(err)
	if now := len(l.Nodes[1].core.Table().Groups()); now != table || after != stored {
		l.t.Errorf("after the flood, node has %d hosted and %d stored groups, want unchanged %d and %d",
			now, after, table, stored)
	}
}

// floodInvalidHeartbeats floods node 1 with invalid heartbeats for a Raft group that it hosts. Of
// all invalid messages, these cost the node the most to reject.
func floodInvalidHeartbeats(l *inProcessCluster, atPeak func()) {
	const connections, perFrame = 4, 4000
	frames := chooseFloodSize(500, 25)
	ctx, cancel := context.WithCancel(l.ctx)
	defer cancel()

	refused := func() uint64 {
		return l.counterValue(1, "raft_messages_refused_total", "node") +
			l.counterValue(1, "raft_messages_refused_total", "to")
	}
	before := refused()
	var sent sync.WaitGroup

	for i := range uint64(connections) {
		x := l.openStreamAsUnknownPeer(ctx, 91+i)
		f := x.encodeHeartbeatFrame(perFrame, func(int) uint64 { return uint64(l.partitionRaftGroup) })
		sent.Go(func() {
			for range frames {
				l.must(x.SendMsg(f))
			}
		})
	}

	atPeak()
	sent.Wait()
	testkit.Eventually(l.t, "all flood messages are rejected", func() bool {
		return refused() == before+uint64(connections*frames*perFrame)
	})
}

func countStoredRaftGroups(n *Node) (count int, err error) {
	v, err := n.kv.View()
	if err != nil {
		return 0, err
	}
	groups, err := store.LoadReplicas(v)
	return len(groups), errors.Join(err, v.Close())
}
