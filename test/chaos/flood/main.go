package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
)

// floodTarget describes the flooded node and the flood's source address.
type floodTarget struct {
	clientAddr, peerAddr string // the flooded node's addresses for clients and for other nodes
	sourceAddr           string // loopback source address
	clusterID            string // cluster ID, for handshakes
	topicID, raftGroupID uint64 // a topic with a few MiB of records, and one partition's Raft group
	nodeID               uint64

	operationCount atomic.Uint64 // number of flood operations so far
}

// floodKind is one way to exhaust a node. Its workers run concurrently, and each calls runOnce in a
// loop.
type floodKind struct {
	description string
	workers     int
	runOnce     func(ctx context.Context, t *floodTarget) error
}

var floodKinds = map[string]floodKind{
	"silence":        {"connections that send nothing, or half of a preface", 200, floodSilentConnections},
	"connections":    {"connections, as many as a host gets and as fast as they are closed", 8, floodConnections},
	"streams":        {"10000 calls on one connection that stay open", 4, floodStreams},
	"resets":         {"calls that are reset as soon as they have begun", 4, floodStreamResets},
	"unfinished":     {"requests of 15 MiB of which the last byte is missing", 40, floodUnfinishedMessages},
	"elements":       {"requests of 14 MiB in empty elements", 16, floodEmptyAppendItems},
	"garbage":        {"small requests that are no message", 16, floodMalformedRequests},
	"headers":        {"calls with 1 MiB of headers", 4, floodHeaders},
	"pings":          {"pings", 4, floodPings},
	"slow-readers":   {"reads whose responses are never consumed", 40, floodSlowReaders},
	"deaf-appends":   {"append streams whose results are never read", 40, floodAppendsIgnoringResponses},
	"unknown-groups": {"frames full of heartbeats of groups that are not there", 4, floodUnknownRaftGroups},
	"refused-frames": {"frames full of heartbeats that a group refuses", 4, floodRejectedHeartbeats},
	"empty-frames":   {"frames with nothing in them", 4, floodEmptyRaftFrames},
}

func main() {
	t := new(floodTarget)
	name := flag.String("kind", "", "what to do, one of: "+strings.Join(kindNames(), ", "))
	flag.StringVar(&t.clientAddr, "client", "", "client address of the node")
	flag.StringVar(&t.peerAddr, "peer", "", "peer address of the node")
	flag.StringVar(&t.sourceAddr, "from", "127.0.1.1", "loopback address to come from")
	flag.StringVar(&t.clusterID, "cluster", "", "id of the cluster")
	flag.Uint64Var(&t.nodeID, "node", 1, "id of the node")
	flag.Uint64Var(&t.topicID, "topic", 0, "id of a topic with some MiB to read")
	flag.Uint64Var(&t.raftGroupID, "group", 0, "id of a group that is there")
	flag.Parse()

	k, ok := floodKinds[*name]
	if !ok || t.clientAddr == "" || t.peerAddr == "" || t.clusterID == "" || t.topicID == 0 || t.raftGroupID == 0 ||
		flag.NArg() > 0 {
		fmt.Fprintln(os.Stderr,
			"flood: -kind, -client, -peer, -cluster, -topic and -group are needed, and nothing else")
		flag.Usage()
		os.Exit(2)
	}

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	err := run(ctx, t, k, os.Stdin)
	stop()
	if err == nil {
		err = json.NewEncoder(os.Stdout).Encode(map[string]any{"kind": *name, "did": t.operationCount.Load()})
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "flood:", err)
		os.Exit(1)
	}
}

func kindNames() []string { return slices.Sorted(maps.Keys(floodKinds)) }

// run runs the flood's workers until stdin reaches EOF. If the node closes or refuses a connection
// or a call, the worker simply tries again.
func run(ctx context.Context, t *floodTarget, k floodKind, stdin io.Reader) error {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		_, err := io.Copy(io.Discard, stdin)
		cancel(errors.Join(errStdinClosed, err))
	}()
	var workers sync.WaitGroup

	for range k.workers {
		workers.Go(func() {
			for ctx.Err() == nil {
				// Errors during shutdown are expected.
				if err := k.runOnce(ctx, t); err != nil && ctx.Err() == nil {
					cancel(err)
				}
			}
		})
	}

	workers.Wait()
	if err := context.Cause(ctx); !errors.Is(err, errStdinClosed) && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

var errStdinClosed = errors.New("standard input has ended")
