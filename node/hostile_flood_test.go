package node

import (
	"context"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/guardtest"
)

// useFullSizeFloods is true if the environment variable HOSTILE_FULL is set, which selects large
// floods. The default floods are smaller, but hit the same limits.
//
// The floods run in the same process as the nodes, so they cannot show how a flood affects
// throughput. To measure that, run `make chaos ARGS=strangers`.
var useFullSizeFloods = os.Getenv("HOSTILE_FULL") != ""

func chooseFloodSize[T any](fullSize, reduced T) T {
	if useFullSizeFloods {
		return fullSize
	}
	return reduced
}

// retainedHeapBytesMax is how many bytes of heap growth may remain after a flood of requests has
// ended. It allows for pooled buffers, and for the records that a normal client appends during the
// test.
const retainedHeapBytesMax = 24 << 20

// floodCase is one way to exhaust a node's resources. Its run function starts the flood, calls
// atPeak when the load is highest, and then stops the flood.
type floodCase struct {
	name             string
	heapGrowthMiBMax int64 // limit on the peak heap growth of the test process during the flood
	run              func(l *inProcessCluster, atPeak func())
}

func floodCases() []floodCase {
	return []floodCase{
		{"connections that never send a request", 64, floodIncompleteHandshakes},
		{"a million unknown groups in frames", 64, floodUnknownRaftGroups},
		{"frames of which everything is refused", 64, floodInvalidHeartbeats},
		{"10000 streams on one connection", 64, floodStreamsOnOneConn},
		{"streams on many connections", 128, floodStreamsOnManyConns},
		{"connections", 128, floodConnections},
		{"streams that are opened and reset", 64, floodStreamResets},
		{"requests that never end, on both addresses", 384, floodIncompleteRequests},
		{"requests of empty elements", 256, floodWithEmptyAppends},
		{"small requests that inflate", 256, floodCompressionBombs},
		{"readers that take nothing", 128, floodSlowReaders},
		{"append streams whose results are never read", chooseFloodSize[int64](320, 128), floodAppendsWithoutReading},
		{"headers", 64, floodOversizedHeaders},
		{"pings", 64, floodPings},
	}
}

func TestFloodsUseBoundedMemory(t *testing.T) {
	// This test runs on real time, because it floods real sockets and measures memory.
	testkit.SkipUnlessLong(t, "floods")
	// The store is on disk so that records do not count as heap. The election timeout is long
	// because the floods take most of the CPU.
	l := startInProcessCluster(t, withOnDiskStore(t), func(cfg *Config) { cfg.ElectionTimeout = 2 * time.Second })
	l.createSlowReaderTopic()
	l.runNormalClient(func() {})

	before := liveHeapBytes()
	for i, f := range floodCases() {
		// Use a new source address for each flood, because the node's limits are per host.
		l.floodSourceIP = fmt.Sprintf("127.0.1.%d", i+1)
		t.Run(f.name, func(t *testing.T) {
			outer := l.t
			l.t = t
			defer func() { l.t = outer }()

			testkit.Eventually(l.t, "the previous flood's memory is freed", func() bool {
				return liveHeapBytes()-before < retainedHeapBytesMax
			})
			began := time.Now()
			var cost int64

			held := false
			f.run(l, func() {
				cost = (liveHeapBytes() - before) >> 20
				l.runNormalClient(func() {
					cost = max(cost, (liveHeapBytes()-before)>>20)
					held = true
				})
			})

			if !held {
				t.Fatal("the flood ended without a heap measurement at its peak")
			}
			if cost > f.heapGrowthMiBMax {
				t.Errorf("the flood grew the heap by %d MiB, want at most %d", cost, f.heapGrowthMiBMax)
			}
			t.Logf("%v; at its worst %d MiB; others went on", time.Since(began).Round(time.Millisecond), cost)
		})
	}

	testkit.Eventually(l.t, "the memory of all floods is freed", func() bool {
		return liveHeapBytes()-before < retainedHeapBytesMax
	})
	t.Logf("%d MiB before the floods, %d after them", before>>20, liveHeapBytes()>>20)
	l.awaitReplicasInSync()
	l.assertAppendedRecordsStored()
}

// assertNormalClientIsServed checks that the flooded node does not reject a client that stays
// within its limits.
func (l *inProcessCluster) assertNormalClientIsServed() {
	l.t.Helper()
	log := multiraftv1.NewLogServiceClient(l.dial(l.clientAddr(1)))
	for range 10 {
		_, err := log.Describe(l.ctx, &multiraftv1.DescribeRequest{
			Topic: &multiraftv1.DescribeRequest_TopicId{TopicId: l.topicID},
		})
		if code := status.Code(err); code == codes.ResourceExhausted || code == codes.Internal {
			l.t.Errorf(
				"Describe() by a normal client during the flood = %v, want neither ResourceExhausted nor Internal", err)
		}
	}
}

// runNormalClient opens a new client and appends records one by one. It then calls measure,
// and reads the records back.
func (l *inProcessCluster) runNormalClient(measure func()) {
	l.t.Helper()
	const appends = 20
	cl, err := client.Open(client.Config{Addrs: []string{l.clientAddr(1), l.clientAddr(2), l.clientAddr(3)}})
	l.must(err)
	defer func() { l.must(cl.Close()) }()

	whole := l.client
	l.client = cl
	defer func() { l.client = whole }()

	for range appends {
		l.appendRecord()
	}

	measure()
	l.assertNormalClientIsServed()
	l.assertAppendedRecordsStored()
}

// createSlowReaderTopic creates the topic "big" with 20 MiB of records, for floodSlowReaders to
// read.
func (l *inProcessCluster) createSlowReaderTopic() {
	l.t.Helper()
	id, _, err := l.client.CreateTopic(l.ctx, "big", 1, 3)
	l.must(err)
	l.slowReaderTopicID = id

	p, err := l.client.NewProducer(l.ctx, "big", client.ProducerConfig{})
	l.must(err)
	for range 20 {
		_, err := p.Append(l.ctx, 0, client.Record{Value: make([]byte, 1<<20)})
		l.must(err)
	}
	l.must(p.Close(l.ctx))
}

// dialManyRawHTTP2 opens n raw HTTP/2 connections from floodSourceIP. The returned function closes
// them.
func (l *inProcessCluster) dialManyRawHTTP2(
	n int, addr string, settings ...http2.Setting,
) (all []*guardtest.Client, end func()) {
	l.t.Helper()
	for range n {
		c, err := guardtest.Dial(l.ctx, l.floodSourceIP, addr, settings...)
		l.must(err)
		all = append(all, c)
	}

	return all, func() {
		for _, c := range all {
			_ = c.Close() // the node may have closed the connection already
		}
	}
}

// forEachConn runs f concurrently for all connections, and waits for it.
func forEachConn(all []*guardtest.Client, f func(c *guardtest.Client)) {
	var wg sync.WaitGroup
	for _, c := range all {
		wg.Go(func() { f(c) })
	}
	wg.Wait()
}

// repeatInBackground calls f in a loop until the returned function is called.
func repeatInBackground(ctx context.Context, f func(context.Context)) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			f(ctx)
		}
	})

	return func() {
		cancel()
		wg.Wait()
	}
}
