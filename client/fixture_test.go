package client

import (
	"context"
	"fmt"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/test/testkit"
	_ "github.com/multiraftd/multiraftd/test/testkit/zstdinit" // for zstd on the fake clock
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m)
}

// onTestNetwork returns cfg with a dialer for the test's network. A dialer in cfg takes precedence.
func onTestNetwork(t *testing.T, cfg Config) Config {
	dialer := grpc.WithContextDialer(testkit.NetworkOf(t).Dial)
	cfg.DialOptions = append([]grpc.DialOption{dialer}, cfg.DialOptions...)
	return cfg
}

func startCluster(t *testing.T, nodes int) (*clienttest.Cluster, *Client) {
	t.Helper()
	cluster, err := clienttest.StartOn(testkit.NetworkOf(t).Listen, clienttest.DefaultClusterID,
		unusedAddrs(t, nodes)...)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(cluster.Close)
	c, err := Open(onTestNetwork(t, Config{Addrs: cluster.Addrs()}))
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return cluster, c
}

func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func newTestProducer(t *testing.T, c *Client, topic string, cfg ProducerConfig) *Producer {
	t.Helper()
	p, err := c.NewProducer(testContext(t), topic, cfg)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		ctx, cancel := context.WithCancel(context.Background())
		cancel() // make Close return immediately; tests flush the records that they check
		_ = p.Close(ctx)
	})
	return p
}

// appendNumberedRecords appends n records with the values "0", "1" and so on, and flushes p.
func appendNumberedRecords(t *testing.T, p *Producer, partition, n int) {
	t.Helper()
	for i := range n {
		if _, err := p.Append(testContext(t), partition, Record{Value: fmt.Append(nil, i)}); err != nil {
			t.Fatal(err)
		}
	}

	if err := p.Flush(testContext(t)); err != nil {
		t.Fatal(err)
	}
}

func wantNumberedRecords(t *testing.T, cluster *clienttest.Cluster, topic string, partition, n int) {
	t.Helper()
	records, err := cluster.Records(topic, partition)
	if err != nil {
		t.Fatal(err)
	}
	if len(records) != n {
		t.Fatalf("partition %s/%d has %d records, want %d", topic, partition, len(records), n)
	}

	for i, r := range records {
		if string(r.Value) != fmt.Sprint(i) || r.Offset != int64(i) {
			t.Fatalf("stored record = %q at offset %d, want value and offset %d", r.Value, r.Offset, i)
		}
	}
}
