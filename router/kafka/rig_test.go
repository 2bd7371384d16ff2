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
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

var must = testkit.Must

// cluster is an in-process cluster with a Go client.
type cluster struct {
	*nodes.Cluster
	t    testing.TB
	ctx  context.Context
	ours *client.Client
}

func start(t testing.TB, size int, options ...nodes.Option) *cluster {
	t.Helper()
	c := nodes.Start(t, size, options...)
	return &cluster{Cluster: c, t: t, ctx: testkit.Context(t), ours: c.Client(client.Config{})}
}

func (c *cluster) topic(name string, partitions int) {
	c.t.Helper()
	_, _, err := c.ours.CreateTopic(c.ctx, name, uint32(partitions), uint32(len(c.Configs)))
	must(c.t, err)
}

// kafka returns a client of others, which knows the first node only.
func (c *cluster) kafka(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(c.Configs[1].KafkaAddrs...)}, opts...)...)
	must(c.t, err)
	c.t.Cleanup(cl.Close)
	return cl
}

// askNode sends a request to one node, whose id is known to cl, and returns the answer.
func askNode[T kmsg.Response](c *cluster, cl *kgo.Client, node int, req kmsg.Request) T {
	c.t.Helper()
	resp, err := cl.Broker(node).Request(c.ctx, req)
	must(c.t, err)
	return resp.(T)
}

// wire is a connection on which a test says what it likes.
type wire struct {
	net.Conn
	t testing.TB
}

func (c *cluster) dial(addr string) *wire {
	c.t.Helper()
	conn, err := net.Dial("tcp", addr)
	must(c.t, err)
	c.t.Cleanup(func() { _ = conn.Close() })
	must(c.t, conn.SetDeadline(time.Now().Add(testkit.Timeout)))
	return &wire{conn, c.t}
}

// ask sends a request and returns the answer, without its size.
func (w *wire) ask(id int32, req kmsg.Request) []byte {
	w.t.Helper()
	w.send(kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, id))
	return w.answer()
}

func (w *wire) send(b []byte) {
	w.t.Helper()
	_, err := w.Write(b)
	must(w.t, err)
}

func (w *wire) answer() []byte {
	w.t.Helper()
	b := make([]byte, w.size())
	_, err := io.ReadFull(w, b)
	must(w.t, err)
	return b
}

// size is that of the answer which comes.
func (w *wire) size() uint32 {
	w.t.Helper()
	var size [4]byte
	_, err := io.ReadFull(w, size[:])
	must(w.t, err)
	return binary.BigEndian.Uint32(size[:])
}

// ends says whether the node closes the connection without another word.
func (w *wire) ends() bool {
	n, err := w.Read(make([]byte, 1))
	return n == 0 && err != nil
}
