package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	v1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// rackCluster is a cluster with one node per rack, and a topic "t" with one partition.
type rackCluster struct {
	*nodes.Cluster
	t        *testing.T
	admin    *client.Client
	producer *client.Producer
}

func rackOf(id raftcore.NodeID) string { return fmt.Sprint("rack-", id) }

func startRackCluster(t *testing.T, size int, options ...nodes.Option) *rackCluster {
	c := &rackCluster{
		t:       t,
		Cluster: nodes.Start(t, size, append(options, func(cfg *node.Config) { cfg.Rack = rackOf(cfg.ID) })...),
	}
	c.admin = c.Client(client.Config{})

	_, _, err := c.admin.CreateTopic(testkit.Context(t), "t", 1, 3)
	testkit.Must(t, err)
	c.producer, err = c.admin.NewProducer(testkit.Context(t), "t", client.ProducerConfig{})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, c.producer.Close(context.Background())) })
	return c
}

// rackReader reads the test partition from its start, through a Client that has a rack. It records
// which node served the records.
type rackReader struct {
	cluster             *rackCluster
	client              *client.Client
	reader              *client.Reader
	nextOffset          int64
	lastServingNodeAddr string // address of the node that sent the latest batches
}

type nodeTrackingStream struct {
	grpc.ClientStream
	nodeAddr            string
	lastServingNodeAddr *string
}

func (s nodeTrackingStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if err == nil && len(m.(*v1.ReadResponse).GetBatches()) > 0 {
		*s.lastServingNodeAddr = s.nodeAddr
	}
	return err
}

// newReader returns a reader whose client is in the same rack as the node with the given ID.
func (c *rackCluster) newReader(id raftcore.NodeID) *rackReader {
	r := &rackReader{cluster: c}
	track := func(
		ctx context.Context,
		desc *grpc.StreamDesc,
		conn *grpc.ClientConn,
		method string,
		open grpc.Streamer,
		opts ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		s, err := open(ctx, desc, conn, method, opts...)
		return nodeTrackingStream{s, conn.Target(), &r.lastServingNodeAddr}, err
	}

	cl, err := client.OpenInRack(client.Config{Addrs: []string{c.Configs[1].ClientAddr},
		DialOptions: []grpc.DialOption{nodes.DialOption(c.t), grpc.WithChainStreamInterceptor(track)}}, rackOf(id))
	testkit.Must(c.t, err)
	c.t.Cleanup(func() { testkit.Must(c.t, cl.Close()) })
	r.client = cl
	r.reopen()
	return r
}

// reopen replaces the Reader with a new one that continues at the same offset. After a failed
// redirect to another replica, a Reader declines redirects for a while. A new Reader has no such
// delay.
func (r *rackReader) reopen() {
	t := r.cluster.t
	if r.reader != nil {
		testkit.Must(t, r.reader.Close())
	}

	var err error
	r.reader, err = r.client.NewReader(testkit.Context(t), "t", client.ReadConfig{
		From:   client.Offset(r.nextOffset),
		Follow: true,
	})
	testkit.Must(t, err)
}

// appendAndRead appends a record, and checks that the reader returns every offset up to that record
// exactly once. It reports whether the record came from the given node.
func (r *rackReader) appendAndRead(id raftcore.NodeID) bool {
	t := r.cluster.t
	t.Helper()
	ctx := testkit.Context(t)
	ticket, err := r.cluster.producer.Append(ctx, 0, client.Record{Value: []byte("v")})
	testkit.Must(t, err)

	last, err := ticket.Wait(ctx)
	testkit.Must(t, err)
	for ; r.nextOffset <= last; r.nextOffset++ {
		if rec, err := r.reader.Next(ctx); err != nil || rec.Offset != r.nextOffset {
			t.Fatalf("Next() = offset %d, %v, want offset %d", rec.Offset, err, r.nextOffset)
		}
	}
	return strings.HasSuffix(r.lastServingNodeAddr, r.cluster.Configs[id].ClientAddr)
}

func (r *rackReader) awaitReadsFrom(id raftcore.NodeID) {
	r.cluster.t.Helper()
	testkit.Eventually(r.cluster.t, fmt.Sprint("records come from node ", id),
		func() bool { return r.appendAndRead(id) }, testkit.WaitTimeout(2*time.Minute))
}

// A Reader with a rack reads from a follower in that rack, on a cluster of real nodes. The test
// reads in the racks of nodes 2 and 3, so at least one of the two is a follower.
//
// Each attempt uses a new Reader. An election or a stall makes a Reader decline redirects to
// followers for a while, and that delay doubles each time, up to a minute.
func TestReaderUsesFollowerInRealCluster(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startRackCluster(t, 3)
		for _, id := range []raftcore.NodeID{2, 3} {
			r := c.newReader(id)
			testkit.Eventually(t, fmt.Sprint("node ", id, " serves and counts records"), func() bool {
				r.reopen()
				return r.appendAndRead(id) && c.hasReadBytesMetric(id, "same")
			})
		}

		// Read from a rack that has no node, and check that the metric counts those bytes under the
		// label "other". Retry, because a node starts counting only after it has learned its own rack
		// from the cluster metadata.
		r := c.newReader(9)
		testkit.Eventually(t, "a node counts bytes for another rack", func() bool {
			r.appendAndRead(9)
			return slices.ContainsFunc(c.IDs(), func(id raftcore.NodeID) bool {
				return c.hasReadBytesMetric(id, "other")
			})
		})
	})
}

func (c *rackCluster) hasReadBytesMetric(id raftcore.NodeID, rackLabel string) bool {
	transport := &http.Transport{DialContext: testkit.NetworkOf(c.t).DialContext, DisableKeepAlives: true}
	httpClient := http.Client{Transport: transport}

	resp, err := httpClient.Get("http://" + c.Nodes[id].HTTPAddr() + "/metrics")
	testkit.Must(c.t, err)
	metrics, err := io.ReadAll(resp.Body)
	testkit.Must(c.t, errors.Join(err, resp.Body.Close()))
	return regexp.MustCompile(`multiraft_log_rack_read_bytes_total\{rack="` + rackLabel + `"\} [1-9]`).Match(metrics)
}

// stallingKV wraps a node's key-value store. Its writes block while the test holds stallLock.
type stallingKV struct {
	store.KV
	stallLock chan struct{} // has capacity 1; waiting for a mutex would stop the fake clock
}

func (kv stallingKV) Commit(b *store.Batch, sync bool) error {
	kv.stallLock <- struct{}{}
	defer func() { <-kv.stallLock }()
	return kv.KV.Commit(b, sync)
}

func TestRackReadSurvivesFollowerFaults(t *testing.T) {
	testkit.SkipUnlessLong(t, "waits for the redirect delay after each fault")
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		const follower = 3
		stall := make(chan struct{}, 1)
		c := startRackCluster(t, 4, func(cfg *node.Config) {
			if cfg.ID == follower {
				cfg.KV = stallingKV{cfg.KV, stall}
			}
		})

		moveTo := func(ids ...uint64) {
			move, err := c.admin.MovePartition(testkit.Context(t), "t", 0, ids)
			testkit.Must(t, err)
			testkit.Eventually(t, "the partition has moved", func() bool {
				if !move.GetDone() {
					move, err = c.admin.MoveProgress(testkit.Context(t), "t", 0, move.GetTargetId())
					testkit.Must(t, err)
				}
				return move.GetDone()
			})
		}

		moveTo(1, 2, follower)
		r := c.newReader(follower)
		for _, fault := range []struct {
			name       string
			start, end func()
		}{
			{"stalled disk", func() { stall <- struct{}{} }, func() { <-stall }},
			{"stopped", func() { c.Stop(follower) }, func() { c.Start(follower) }},
			{"moved away", func() { moveTo(1, 2, 4) }, func() { moveTo(1, 2, follower) }},
		} {
			began := time.Now()
			r.awaitReadsFrom(follower)
			t.Logf("reached the follower after %v", time.Since(began))
			fault.start()
			func() {
				defer fault.end()
				began = time.Now()
				if r.appendAndRead(follower) {
					t.Errorf("%s: the faulty follower served the read, want another node", fault.name)
				}
				t.Logf("%s: read the next record after %v", fault.name, time.Since(began))
			}()
		}

		r.awaitReadsFrom(follower)
	})
}
