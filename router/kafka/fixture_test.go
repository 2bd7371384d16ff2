package kafka_test

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

var must = testkit.Must

// cluster is an in-process cluster with a Go client.
type cluster struct {
	*nodes.Cluster
	t        testing.TB
	ctx      context.Context
	goClient *client.Client
}

func startCluster(t testing.TB, size int, options ...nodes.Option) *cluster {
	t.Helper()
	c := nodes.Start(t, size, options...)
	return &cluster{Cluster: c, t: t, ctx: testkit.Context(t), goClient: c.Client(client.Config{})}
}

// withStableLeaders sets an election timeout that outlasts a stall of a busy machine. It is for
// tests that send requests to a leader that they have looked up earlier.
func withStableLeaders(cfg *node.Config) { cfg.ElectionTimeout = 3 * time.Second }

func (c *cluster) createTopic(name string, partitions int) {
	c.t.Helper()
	_, _, err := c.goClient.CreateTopic(c.ctx, name, uint32(partitions), uint32(len(c.Configs)))
	must(c.t, err)
}

// kafkaClient returns a franz-go client whose only seed broker is node 1.
func (c *cluster) kafkaClient(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	cl, err := newKafkaClient(c.t, append([]kgo.Opt{kgo.SeedBrokers(c.Configs[1].KafkaAddrs...)}, opts...)...)
	must(c.t, err)
	c.t.Cleanup(cl.Close)
	return cl
}

// sendRequestToNode sends a request to the node with the given ID, which cl must know, and returns
// the response.
func sendRequestToNode[T kmsg.Response](c *cluster, cl *kgo.Client, node int, req kmsg.Request) T {
	c.t.Helper()
	resp, err := cl.Broker(node).Request(c.ctx, req)
	must(c.t, err)
	return resp.(T)
}

// rawConn is a TCP connection on which a test can send arbitrary bytes.
type rawConn struct {
	net.Conn
	t testing.TB
}

func (c *cluster) dial(addr string) *rawConn {
	c.t.Helper()
	conn, err := testkit.NetworkOf(c.t).Dial(c.t.Context(), addr)
	must(c.t, err)
	c.t.Cleanup(func() { _ = conn.Close() })
	must(c.t, conn.SetDeadline(time.Now().Add(testkit.Timeout)))
	return &rawConn{conn, c.t}
}

// roundTrip sends a request and returns the response without its size prefix.
func (w *rawConn) roundTrip(id int32, req kmsg.Request) []byte {
	w.t.Helper()
	w.send(kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, id))
	return w.readResponse()
}

func (w *rawConn) send(b []byte) {
	w.t.Helper()
	_, err := w.Write(b)
	must(w.t, err)
}

func (w *rawConn) readResponse() []byte {
	w.t.Helper()
	b := make([]byte, w.readSize())
	_, err := io.ReadFull(w, b)
	must(w.t, err)
	return b
}

// readSize reads the size prefix of the next response.
func (w *rawConn) readSize() uint32 {
	w.t.Helper()
	var size [4]byte
	_, err := io.ReadFull(w, size[:])
	must(w.t, err)
	return binary.BigEndian.Uint32(size[:])
}

// isClosedByNode reports whether the node closes the connection without sending more bytes.
func (w *rawConn) isClosedByNode() bool {
	n, err := w.Read(make([]byte, 1))
	return n == 0 && err != nil
}
