package node

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestQueueWorkersLeavePartitionsQuiesced(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		cluster, q := startJobCluster(t, 3)
		q.create(testkit.QuickOrLong[uint32](50, 1000), 3)
		topic, err := q.Describe(q.ctx, "jobs", false)
		must(t, err)

		ctx, cancel := context.WithCancel(q.ctx)
		var workers sync.WaitGroup
		defer workers.Wait()
		defer cancel()

		handled := make(chan time.Time, 1)
		for _, addr := range clientAddrs(cluster) {
			c := openClient(t, client.Config{Addrs: []string{addr}})
			workers.Go(func() {
				err := c.Work(ctx, "q", func(context.Context, client.Job) error {
					handled <- time.Now()
					return nil
				})
				if err != nil {
					t.Errorf("Work() = %v, want nil", err)
				}
			})
		}

		// The controller balances the leaders of a new topic after a minute, which wakes their
		// partitions.
		testkit.AdvanceClock(t, 2*time.Minute)

		// A woken replica stays awake for longer than the interval of these checks.
		for start := time.Now(); time.Since(start) < 70*time.Second; testkit.AdvanceClock(t, 250*time.Millisecond) {
			for id, n := range cluster.Nodes {
				for _, p := range topic.GetPartitions() {
					replica, ok := n.core.Table().Replica(raftcore.GroupID(p.GetGroupId()))
					if !ok || !replica.Status.Load().Quiet {
						t.Fatalf("partition %d on node %d is awake after %v", p.GetPartition(), id, time.Since(start))
					}
				}
			}
		}

		producedAt := time.Now()
		q.produce(1)
		if took := (<-handled).Sub(producedAt); took > 500*time.Millisecond {
			t.Errorf("a waiting worker received the job after %v, want at most 500ms", took)
		}
	})
}

// Sequential accepts cannot share a Raft entry, so they have the highest cost.
func TestQueueAcknowledgementIsSmall(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		const jobs, bytesMax = 500, 150
		cluster, q := startJobCluster(t, 1)
		storedBytes := func() (bytes int) {
			testkit.AdvanceClock(t, 5*time.Second)
			view, err := cluster.Configs[1].KV.View()
			must(t, err)
			must(t, view.Scan([]byte{0}, []byte{0xff}, false, func(key, value []byte) bool {
				bytes += len(key) + len(value)
				return true
			}))
			must(t, view.Close())
			return bytes
		}

		q.create(1, 1)
		q.produce(jobs)
		before := storedBytes()
		for _, job := range q.receive(jobs) {
			must(t, q.acknowledge(job, acceptJob))
		}

		got := (storedBytes() - before) / jobs
		t.Logf("an accept stores %d bytes of keys and values", got)
		if got <= 0 || got >= bytesMax {
			t.Errorf("an accept stores %d bytes, want 1 to %d", got, bytesMax-1)
		}
	})
}

// Each job must promptly end exactly one of the waiting calls, whichever node holds that call.
func TestQueueServesManyWaitingCalls(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		const calls, partitions = 200, 2
		_, q := startJobCluster(t, 3)
		q.create(partitions, 3)

		received := make(chan []*multiraftv1.QueueRecord, calls)
		for range calls {
			go func() {
				resp, err := q.Queues().Receive(q.ctx, &multiraftv1.ReceiveRequest{Group: "q", WaitMs: 60_000})
				if err != nil && q.ctx.Err() == nil {
					t.Errorf("Receive() = %v, want a job", err)
				}
				received <- resp.GetRecords()
			}()
		}

		for i := range calls {
			testkit.AdvanceClock(t, 100*time.Millisecond)
			producedAt := time.Now()
			_, err := q.AppendOnce(q.ctx, "jobs", i%partitions, client.Record{})
			must(t, err)

			jobs := <-received
			took := time.Since(producedAt)
			if len(jobs) != 1 || jobs[0].GetOffset() != int64(i/partitions) || took > 100*time.Millisecond {
				t.Fatalf("received %v after %v, want job %d within 100ms", jobs, took, i)
			}
			must(t, q.acknowledge(jobs[0], acceptJob))
		}
	})
}

// A node peeks for at most 256 pairs of a queue and another node, and polls for the others.
func TestQueueServesWaitingCallsBeyondPeekLimit(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		const queues, partitions = 200, 3
		cluster, q := startJobCluster(t, 3)
		q.create(partitions, 3)
		for i := range queues {
			_, err := q.Queues().Create(q.ctx, fmt.Sprint("q", i), []string{"jobs"}, nil)
			must(t, err)
		}

		oneNode := openClient(t, client.Config{Addrs: clientAddrs(cluster)[:1]})
		for partition := range partitions {
			var calls sync.WaitGroup
			for i := range queues {
				calls.Go(func() {
					req := &multiraftv1.ReceiveRequest{Group: fmt.Sprint("q", i), WaitMs: 60_000}
					resp, err := oneNode.Queues().Receive(q.ctx, req)
					if len(resp.GetRecords()) != 1 {
						t.Errorf("Receive(q%d) = %v, %v, want a job", i, resp, err)
					}
				})
			}

			testkit.AdvanceClock(t, time.Second)
			producedAt := time.Now()
			_, err := q.AppendOnce(q.ctx, "jobs", partition, client.Record{})
			must(t, err)

			calls.Wait()
			if took := time.Since(producedAt); took > 2*time.Second {
				t.Errorf("the last queue delivered from partition %d after %v, want at most 2s", partition, took)
			}
		}
	})
}

func TestIdleWorkerMakesFewCalls(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		cluster, q := startJobCluster(t, 1)
		q.create(1, 1)

		var calls atomic.Int64
		count := func(
			ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
			options ...grpc.CallOption,
		) error {
			calls.Add(1)
			return invoke(ctx, method, req, reply, conn, options...)
		}

		options := []grpc.DialOption{grpc.WithChainUnaryInterceptor(count)}
		worker := newJobQueue(t, openClient(t, client.Config{Addrs: clientAddrs(cluster), DialOptions: options}))
		worker.startWorker(1, func(context.Context, client.Job) error { return nil })

		testkit.AdvanceClock(t, 3*time.Minute)
		if n := calls.Load(); n == 0 || n > 12 {
			t.Errorf("an idle worker made %d calls in 3 minutes, want 1 to 12", n)
		}
	})
}
