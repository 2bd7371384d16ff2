package main

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

const widePartitions = 40

// commandCost is what a command has asked of the cluster.
type commandCost struct {
	stdout              string
	describedPartitions atomic.Int64
	// opening counts the Read calls that are being opened, and openingMax is its highest value.
	opening, openingMax atomic.Int64
}

func runCounted(t *testing.T, addr, stdin, args string) *commandCost {
	t.Helper()
	cost := new(commandCost)
	countDescribed := grpc.WithChainUnaryInterceptor(func(
		ctx context.Context, method string, req, reply any,
		conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
	) error {
		err := invoke(ctx, method, req, reply, conn, opts...)
		switch resp := reply.(type) {
		case *multiraftv1.DescribeResponse:
			cost.describedPartitions.Add(int64(len(resp.GetPartitions())))
		case *multiraftv1.DescribeQueueResponse:
			cost.describedPartitions.Add(int64(len(resp.GetPartitions())))
		}
		return err
	})

	var mu sync.Mutex
	countOpening := grpc.WithChainStreamInterceptor(func(
		ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string,
		open grpc.Streamer, opts ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		mu.Lock()
		cost.openingMax.Store(max(cost.openingMax.Load(), cost.opening.Add(1)))
		mu.Unlock()

		testkit.AdvanceClock(t, time.Millisecond)
		cost.opening.Add(-1)
		return open(ctx, desc, conn, method, opts...)
	})

	var stdout, stderr bytes.Buffer
	code := run(t.Context(), strings.Fields("--addr "+addr+" "+args), strings.NewReader(stdin),
		&stdout, &stderr, nodes.DialOption(t), countDescribed, countOpening)
	if code != cli.ExitOK {
		t.Fatalf("mrctl %s exited with %d, want 0: %s", args, code, &stderr)
	}

	cost.stdout = stdout.String()
	return cost
}

// startWideTopic creates the topic "t" with two records of the given size in each partition. It
// returns a node's address, and the partition and offset of each record as lines.
func startWideTopic(t *testing.T, partitions, valueBytes int) (addr, lines string) {
	c := startCluster(t, 1)
	c.cluster.CreateTopic("t", partitions)
	for p := range partitions {
		for offset := range 2 {
			batch, err := recordbatch.Encode(nil, recordbatch.None,
				[]recordbatch.Record{{Value: make([]byte, valueBytes)}})
			testkit.Must(t, err)
			testkit.Must(t, c.cluster.Append("t", p, batch))
			lines += fmt.Sprintf("%d\t%d\n", p, offset)
		}
	}
	return c.cluster.Addrs()[0], lines
}

func TestCommandsDescribeOnlyTheirPartitions(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		addr, _ := startWideTopic(t, widePartitions, 1)
		for args, wantMax := range map[string]int64{ // map order does not matter
			"consume t":               widePartitions,
			"consume t --partition 7": 1,
			"produce t --partition 7 --at 2 --input bytes":   2,
			"backup " + filepath.Join(t.TempDir(), "backup"): 4 * widePartitions,
		} {
			if got := runCounted(t, addr, "line\n", args).describedPartitions.Load(); got > wantMax {
				t.Errorf("mrctl %s described %d partitions, want at most %d", args, got, wantMax)
			}
		}
	})
}

func TestAdminCommandsDescribeOnePartition(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		f := startQueueFixture(t, 1)
		f.want("queue create q --topic t", 0)
		for _, args := range []string{"queue dead q --partition 1", "topic delete-records t --partition 1 --before 0"} {
			if got := runCounted(t, f.addr, "", args).describedPartitions.Load(); got != 1 {
				t.Errorf("mrctl %s described %d partitions, want 1", args, got)
			}
		}
	})
}

func TestReadOpensOnlySmallPartitionsAhead(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		for _, test := range []struct {
			partitions, valueBytes int
			wantOpening            int64
		}{{widePartitions, 1, 9}, {4, 600 << 10, 1}} {
			addr, want := startWideTopic(t, test.partitions, test.valueBytes)
			cost := runCounted(t, addr, "", "consume t --print partition,offset")
			if got := cost.openingMax.Load(); cost.stdout != want || got != test.wantOpening {
				t.Errorf("consume of %+v opened %d partitions at one time and printed %q, want %q",
					test, got, cost.stdout, want)
			}

			if got := runCounted(t, addr, "", "consume t --print partition,offset --max 7").stdout; got != want[:7*4] {
				t.Errorf("consume --max 7 printed %q, want %q", got, want[:7*4])
			}
		}
	})
}

// slowOutput is a stdout that lets the command's background work finish before each write returns.
type slowOutput struct {
	bytes.Buffer
	afterWrite func()
}

func (o *slowOutput) Write(p []byte) (int, error) {
	defer o.afterWrite()
	return o.Buffer.Write(p)
}

// Unread streams would fill the node's response buffer, and the node would disconnect the command.
func TestReadLeavesNoStreamUnread(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		const small, large, valueBytes = 4, 4, 600 << 10
		c := startCluster(t, 1)
		c.cluster.CreateTopic("t", small+large)
		batch, err := recordbatch.Encode(nil, recordbatch.None, []recordbatch.Record{{Value: make([]byte, valueBytes)}})
		testkit.Must(t, err)
		for i := range 3 * large {
			testkit.Must(t, c.cluster.Append("t", small+i%large, bytes.Clone(batch)))
		}

		var open atomic.Int64
		countOpen := grpc.WithChainStreamInterceptor(func(
			ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string,
			newStream grpc.Streamer, opts ...grpc.CallOption,
		) (grpc.ClientStream, error) {
			open.Add(1)
			context.AfterFunc(ctx, func() { open.Add(-1) })
			return newStream(ctx, desc, conn, method, opts...)
		})

		var openMax int64
		stdout := &slowOutput{afterWrite: func() {
			testkit.AdvanceClock(t, 100*time.Millisecond)
			openMax = max(openMax, open.Load())
		}}

		var stderr bytes.Buffer
		args := []string{"--addr", c.cluster.Addrs()[0], "consume", "t"}
		code := run(t.Context(), args, strings.NewReader(""), stdout, &stderr, nodes.DialOption(t), countOpen)
		if want := 3 * large * (valueBytes + 1); code != cli.ExitOK || stdout.Len() != want || openMax != 1 {
			t.Errorf("consume exited with %d after %d bytes, with %d open streams; want 0, %d and 1: %s",
				code, stdout.Len(), openMax, want, &stderr)
		}
	})
}
