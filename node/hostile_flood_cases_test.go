package node

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/guardtest"
)

const (
	appendPath     = "/multiraft.v1.LogService/Append"
	appendOncePath = "/multiraft.v1.LogService/AppendOnce"
	readPath       = "/multiraft.v1.LogService/Read"
)

func floodStreamsOnOneConn(l *inProcessCluster, atPeak func()) {
	cs, end := l.dialManyRawHTTP2(1, l.clientAddr(1))
	defer end()

	for range 10_000 {
		_, err := cs[0].OpenStream(appendPath)
		l.must(err)
	}

	refused := 0
	l.must(cs[0].Await(l.ctx, func(seen *guardtest.ReceivedFrames) bool {
		refused = len(seen.StreamOutcomes)
		return refused >= 9000 || seen.Closed
	}))
	atPeak()
	l.must(cs[0].Await(l.ctx, func(seen *guardtest.ReceivedFrames) bool {
		for id, how := range seen.StreamOutcomes {
			if how != "RST REFUSED_STREAM" {
				l.t.Errorf("excess stream %d ended with %q, want RST REFUSED_STREAM", id, how)
			}
		}
		return len(seen.StreamOutcomes) == 9000 && !seen.Closed
	}))
}

func floodStreamsOnManyConns(l *inProcessCluster, atPeak func()) {
	cs, end := l.dialManyRawHTTP2(chooseFloodSize(100, 10), l.clientAddr(1))
	defer end()

	shed := l.counterValue(1, "router_shed_total", "call")
	forEachConn(cs, func(c *guardtest.Client) {
		for range 900 {
			if _, err := c.OpenStream(appendPath); err != nil {
				l.t.Error(err)
				return
			}
		}
	})

	want := uint64(len(cs)*900 - 4096 - 8*len(cs))
	testkit.Eventually(l.t, "the excess calls are rejected", func() bool {
		return l.counterValue(1, "router_shed_total", "call") >= shed+want
	})
	atPeak()
	l.must(cs[0].Await(l.ctx, func(seen *guardtest.ReceivedFrames) bool {
		for id, how := range seen.StreamOutcomes {
			if !strings.HasPrefix(how, "8 too many calls") {
				l.t.Errorf(`excess stream %d ended with %q, want "8 too many calls"`, id, how)
			}
		}
		return true
	}))
}

// floodConnections opens more connections from one host than the per-host limit allows, on both the
// client address and the peer address. It checks that the node rejects the excess, but still serves
// admin calls from that host. The per-host limit for clients is three quarters of the node's
// connection limit, minus the connections of other hosts.
func floodConnections(l *inProcessCluster, atPeak func()) {
	const clientsMin = clientConnectionLimit * 3 / 5
	shed := func() (clients, peers uint64) {
		return l.counterValue(1, "router_shed_total", "connection"),
			l.counterValue(1, "transport_shed_total", "connection")
	}
	clientsBefore, peersBefore := shed()
	clients, end := l.dialManyRawHTTP2(clientConnectionLimit, l.clientAddr(1))
	defer end()

	peers, endPeers := l.dialManyRawHTTP2(200, l.peerAddr(1))
	defer endPeers()

	for _, all := range [][]*guardtest.Client{clients, peers} {
		for _, c := range all {
			_ = c.Ping() // fails on connections that the node has closed
		}
	}

	testkit.Eventually(l.t, "the excess connections are rejected", func() bool {
		clients, peers := shed()
		return clients >= clientsBefore+clientConnectionLimit/4 && peers == peersBefore+200-128
	})
	atPeak()

	for what, all := range map[string][]*guardtest.Client{"client": clients[:clientsMin], "peer": peers[:128]} {
		for i, c := range all {
			l.must(c.Await(l.ctx, func(seen *guardtest.ReceivedFrames) bool {
				if seen.Closed {
					l.t.Errorf("%s connection %d within the limit was closed, want it open", what, i)
				}
				return seen.Closed || seen.PingAckCount == 1
			}))
		}
	}

	operator := l.dial(l.clientAddr(1), grpc.WithContextDialer(func(ctx context.Context, to string) (net.Conn, error) {
		return guardtest.DialTCP(ctx, l.floodSourceIP, to)
	}))
	_, err := multiraftv1.NewAdminServiceClient(operator).ClusterStatus(l.ctx, &multiraftv1.ClusterStatusRequest{},
		grpc.WaitForReady(true))
	l.must(err)
	_, err = multiraftv1.NewLogServiceClient(operator).Describe(l.ctx, &multiraftv1.DescribeRequest{
		Topic: &multiraftv1.DescribeRequest_Name{Name: "t"},
	})
	if status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), "--client-connections-max") {
		l.t.Errorf(
			"Describe() over the connection limit = %v, want ResourceExhausted that names --client-connections-max",
			err)
	}
}

// floodStreamResets resets HTTP/2 streams right after opening them. The node closes the connection
// after a few thousand resets. It counts resets per host and not per connection, so further
// connections from the same host are closed sooner.
func floodStreamResets(l *inProcessCluster, atPeak func()) {
	shed := l.counterValue(1, "router_shed_total", "resets")
	flood := func(context.Context) {
		cs, end := l.dialManyRawHTTP2(1, l.clientAddr(1))
		defer end()

		for done := false; !done; {
			for range 100 {
				id, err := cs[0].OpenStream(appendPath)
				if err != nil || cs[0].Reset(id) != nil {
					return
				}
			}

			l.must(cs[0].Await(l.ctx, func(seen *guardtest.ReceivedFrames) bool {
				done = seen.Closed
				return true
			}))
		}
	}

	flood(l.ctx)
	testkit.Eventually(l.t, "the stream reset flood is counted", func() bool {
		return l.counterValue(1, "router_shed_total", "resets") > shed
	})

	stop := repeatInBackground(l.ctx, flood)
	defer stop()

	atPeak()
	stop()
}

// floodIncompleteRequests sends 15 MiB requests without their last byte, to both the client address
// and the peer address.
func floodIncompleteRequests(l *inProcessCluster, atPeak func()) {
	for _, at := range []struct{ addr, path, shed string }{
		{l.clientAddr(1), appendOncePath, "router_shed_total"},
		{l.peerAddr(1), "/multiraft.raft.v1.RaftService/AppendEntries", "transport_shed_total"},
	} {
		before := l.counterValue(1, at.shed, "upload")
		cs, end := l.dialManyRawHTTP2(chooseFloodSize(40, 4), at.addr)
		defer end()
		forEachConn(cs, func(c *guardtest.Client) { l.sendIncompleteRequests(c, at.path) })
		testkit.Eventually(l.t, "an upload is shed", func() bool {
			return l.counterValue(1, at.shed, "upload") > before
		})
	}
	atPeak()
}

func (l *inProcessCluster) sendIncompleteRequests(c *guardtest.Client, path string) {
	const calls, size = 4, 15 << 20
	content := make([]byte, size-1)
	for range calls {
		id, err := c.OpenStream(path)
		if err == nil {
			err = c.Send(id, guardtest.GRPCLengthPrefix(false, size), false)
		}

		if err == nil {
			// Wait for the server to enlarge the flow control window, which gRPC does once it knows
			// the message size.
			err = c.Await(l.ctx, func(seen *guardtest.ReceivedFrames) bool {
				return seen.Closed || seen.WindowIncrementByStream[id] >= size-8<<20
			})
		}

		if err != nil || c.Send(id, content, false) != nil {
			return // the node closed the connection to free memory
		}
	}
}

func floodWithEmptyAppends(l *inProcessCluster, atPeak func()) {
	empty := make([]byte, chooseFloodSize(14<<20, 2<<20))
	for i := range empty {
		empty[i] = []byte{0x0a, 0}[i%2] // each byte pair encodes one empty AppendItem
	}

	conn := l.dial(l.clientAddr(1))
	send := func(ctx context.Context) {
		stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, appendPath,
			grpc.ForceCodecV2(rawCodec{}))
		if err == nil {
			err = stream.SendMsg(empty)
		}
		if err == nil || errors.Is(err, io.EOF) {
			err = stream.RecvMsg(new([]byte))
		}

		// The expected code is Internal. Unavailable is accepted too: the node limits the total
		// size of the requests that it is still receiving, and these concurrent large requests may
		// exceed that limit.
		if code := status.Code(err); code != codes.Internal && code != codes.Unavailable && ctx.Err() == nil {
			l.t.Errorf("Append(flood of empty items) = %v, want Internal or Unavailable", err)
		}
	}

	var ends []func()
	for range chooseFloodSize(16, 1) {
		end := repeatInBackground(l.ctx, send)
		defer end()
		ends = append(ends, end)
	}

	atPeak()
	for _, end := range ends {
		end()
	}
}

// floodCompressionBombs starts many never-ending Read calls. Each request is 15 KiB of gzip that
// decompresses to a 15 MiB unknown protobuf field.
func floodCompressionBombs(l *inProcessCluster, atPeak func()) {
	req, err := proto.Marshal(&multiraftv1.ReadRequest{
		TopicId: l.topicID,
		From:    &multiraftv1.ReadRequest_Position{Position: multiraftv1.Position_POSITION_END},
		Follow:  true,
	})

	l.must(err)
	req = protowire.AppendBytes(protowire.AppendTag(req, 99, protowire.BytesType), make([]byte, 15<<20))
	small := gzipBytes(req)
	refused := l.counterValue(1, "router_shed_total", "inflated")
	cs, end := l.dialManyRawHTTP2(chooseFloodSize(100, 10), l.clientAddr(1))
	defer end()

	forEachConn(cs, func(c *guardtest.Client) {
		for range 10 {
			id, err := c.OpenStream(readPath, hpack.HeaderField{Name: "grpc-encoding", Value: "gzip"})
			l.must(err)
			l.must(c.Send(id, append(guardtest.GRPCLengthPrefix(true, len(small)), small...), true))
		}
	})

	testkit.Eventually(l.t, "the excess compressed requests are rejected", func() bool {
		return l.counterValue(1, "router_shed_total", "inflated") >= refused+uint64(len(cs)*10-8)
	})
	atPeak()
}

func floodSlowReaders(l *inProcessCluster, atPeak func()) {
	req, err := guardtest.EncodeMessage(&multiraftv1.ReadRequest{
		TopicId:  l.slowReaderTopicID,
		From:     &multiraftv1.ReadRequest_Offset{},
		Follow:   true,
		MaxBytes: 8 << 20,
	})

	l.must(err)
	connect := func() (cs []*guardtest.Client, end func()) {
		cs, end = l.dialManyRawHTTP2(chooseFloodSize(40, 4), l.clientAddr(1), http2.Setting{
			ID:  http2.SettingInitialWindowSize,
			Val: 1,
		})
		forEachConn(cs, func(c *guardtest.Client) {
			for range 100 {
				id, err := c.OpenStream(readPath)
				if err != nil || c.Send(id, req, true) != nil {
					return // the node may close any connection, including this one, to free memory
				}
			}
		})
		return cs, end
	}

	severed := l.counterValue(1, "router_shed_total", "stalled_reader")
	_, end := connect()
	defer end()

	testkit.Eventually(l.t, "a stalled reader is disconnected", func() bool {
		return l.counterValue(1, "router_shed_total", "stalled_reader") > severed
	})
	_, endMore := connect()
	defer endMore()

	testkit.Eventually(l.t, "the node buffers over 24 MiB for clients", func() bool {
		return l.Nodes[1].broker.ResponseBuffer.Usage().ReservedBytes > 24<<20
	})
	atPeak()

	// During the flood, the node must still serve a client that reads its responses.
	rpc, err := multiraftv1.NewLogServiceClient(l.dial(l.clientAddr(1))).Read(l.ctx, &multiraftv1.ReadRequest{
		TopicId: l.slowReaderTopicID,
		From:    &multiraftv1.ReadRequest_Offset{},
	})
	l.must(err)

	for next := int64(0); ; {
		resp, err := rpc.Recv()
		if errors.Is(err, io.EOF) {
			if next != 20 {
				l.t.Errorf("read %d records during the flood, want 20", next)
			}
			return
		}

		l.must(err)
		next = resp.GetNextOffset()
	}
}

func floodAppendsWithoutReading(l *inProcessCluster, atPeak func()) {
	req := &multiraftv1.AppendRequest{}
	for i := range uint64(1000) { // each item fails immediately, because the topic is unknown
		req.Items = append(req.Items, &multiraftv1.AppendItem{RequestId: i, TopicId: 99})
	}

	b, err := guardtest.EncodeMessage(req)
	l.must(err)
	cs, end := l.dialManyRawHTTP2(chooseFloodSize(50, 4), l.clientAddr(1), http2.Setting{
		ID:  http2.SettingInitialWindowSize,
		Val: 1,
	})
	defer end()

	forEachConn(cs, func(c *guardtest.Client) {
		for range 40 {
			id, err := c.OpenStream(appendPath)
			l.must(err)
			for range 8 { // Eight requests fill the stream's flow control window.
				l.must(c.Send(id, b, false))
			}
		}
	})

	testkit.Eventually(l.t, "the node buffers over 24 MiB for clients", func() bool {
		return l.Nodes[1].broker.ResponseBuffer.Usage().ReservedBytes > 24<<20
	})
	atPeak()
}

func floodOversizedHeaders(l *inProcessCluster, atPeak func()) {
	headers := func(n int) (all []hpack.HeaderField) {
		for range n {
			// The Sensitive flag prevents HPACK from compressing the repeated header to an index.
			all = append(all, hpack.HeaderField{Name: "x-many", Value: strings.Repeat("x", 100), Sensitive: true})
		}
		return all
	}

	for _, addr := range []string{l.clientAddr(1), l.peerAddr(1)} {
		cs, end := l.dialManyRawHTTP2(1, addr)
		defer end()

		for range 10 { // each stream has more than 8 KiB of headers
			id, err := cs[0].OpenStream(appendPath, headers(100)...)
			l.must(err)
			l.must(cs[0].Await(l.ctx, func(seen *guardtest.ReceivedFrames) bool {
				return seen.StreamOutcomes[id] == "RST FRAME_SIZE_ERROR"
			}))
		}

		_, err := cs[0].OpenStream(appendPath, hpack.HeaderField{Name: "x-long", Value: strings.Repeat("x", 9000)})
		l.must(err)
		l.must(cs[0].Await(l.ctx, isConnClosed))
	}

	long := headers(10_000) // 1 MiB, in about 60 CONTINUATION frames
	stop := repeatInBackground(l.ctx, func(context.Context) {
		cs, end := l.dialManyRawHTTP2(1, l.clientAddr(1))
		defer end()
		_, _ = cs[0].OpenStream(appendPath, long...) // fails once the node closes the connection
		l.must(cs[0].Await(l.ctx, isConnClosed))
	})
	defer stop()

	atPeak()
	stop()
}

func isConnClosed(seen *guardtest.ReceivedFrames) bool { return seen.Closed }

func floodPings(l *inProcessCluster, atPeak func()) {
	for _, addr := range []string{l.clientAddr(1), l.peerAddr(1)} {
		cs, end := l.dialManyRawHTTP2(1, addr)
		defer end()
		stop := repeatInBackground(l.ctx, func(context.Context) { _ = cs[0].Ping() })
		l.must(cs[0].Await(l.ctx, func(seen *guardtest.ReceivedFrames) bool {
			return seen.Closed && seen.GoAwayReason == "ENHANCE_YOUR_CALM too_many_pings"
		}))
		stop()
	}

	stop := repeatInBackground(l.ctx, func(context.Context) {
		cs, end := l.dialManyRawHTTP2(1, l.clientAddr(1))
		for range 100 {
			_ = cs[0].Ping() // fails once the node closes the connection
		}
		end()
	})
	defer stop()

	atPeak()
	stop()
}
