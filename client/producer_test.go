package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestProducerBatchesInOrder(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 1)
		cluster.CreateTopic("t", 1)
		p := newTestProducer(t, c, "t", ProducerConfig{BatchBytes: 4 << 10})
		appendNumberedRecords(t, p, 0, 5000)
		wantNumberedRecords(t, cluster, "t", 0, 5000)
		if n := cluster.Batches("t", 0); n > 500 {
			t.Errorf("5000 records were stored in %d batches, want at most 500", n)
		}
	})
}

func TestProducerTimerSkipsIdlePartitions(t *testing.T) {
	cluster, c := startCluster(t, 1)
	cluster.CreateTopic("t", 100)
	p := newTestProducer(t, c, "t", ProducerConfig{Linger: time.Hour})
	appendNumberedRecords(t, p, 3, 10)
	if _, err := p.Append(t.Context(), 7, Record{}); err != nil {
		t.Fatal(err)
	}

	p.processActiveQueues(time.Now())
	p.mu.Lock()
	defer p.mu.Unlock()

	if len(p.activeQueues) != 1 || p.activeQueues[0].partition != 7 {
		t.Errorf("producer has %d active queues, want only the queue of partition 7", len(p.activeQueues))
	}
}

func TestProducerKeepsNilAndEmptyDistinct(t *testing.T) {
	cluster, c := startCluster(t, 1)
	cluster.CreateTopic("t", 1)
	p := newTestProducer(t, c, "t", ProducerConfig{})
	sent := []Record{
		{Key: []byte{}, Value: []byte{}},
		{},
		{Key: []byte("k")},
		{Value: []byte{}, Headers: []Header{{Key: "h", Value: []byte{}}, {Key: "n"}}},
	}
	for _, r := range sent {
		if _, err := p.Append(testContext(t), 0, r); err != nil {
			t.Fatal(err)
		}
	}

	if err := p.Flush(testContext(t)); err != nil {
		t.Fatal(err)
	}

	got, err := cluster.Records("t", 0)
	if err != nil || len(got) != len(sent) {
		t.Fatalf("Records() = %d records, %v, want %d", len(got), err, len(sent))
	}

	for i := range sent {
		got[i].Offset, got[i].TimestampMillis = 0, 0
		if !reflect.DeepEqual(got[i], sent[i]) {
			t.Errorf("stored record %d = %#v, want %#v", i, got[i], sent[i])
		}
	}
}

// randomFaults returns a function for Cluster.SetFault that injects one of the given kinds of fault
// into about every fourth call. The seed makes the choices reproducible.
func randomFaults(seed uint64, kinds ...clienttest.Fault) func(clienttest.Call) clienttest.Fault {
	rng := rand.New(rand.NewPCG(seed, 1))
	return func(clienttest.Call) clienttest.Fault {
		if rng.IntN(4) > 0 {
			return clienttest.None
		}
		return kinds[rng.IntN(len(kinds))]
	}
}

func TestProducerExactlyOnceUnderFaults(t *testing.T) {
	t.Parallel()
	kinds := map[string][]clienttest.Fault{
		"refusals":         {clienttest.NotLeader, clienttest.NoLeader, clienttest.Overloaded},
		"unknown outcomes": {clienttest.UnknownLost, clienttest.UnknownStored},
		"broken streams":   {clienttest.BreakBefore, clienttest.BreakAfter},
		"everything": {clienttest.NotLeader, clienttest.NoLeader, clienttest.Overloaded, clienttest.UnknownLost,
			clienttest.UnknownStored, clienttest.BreakBefore, clienttest.BreakAfter},
	}
	for name, fs := range kinds {
		for _, unary := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, unary %v", name, unary), func(t *testing.T) {
				testkit.WithFakeClock(t, func(t *testing.T) {
					cluster, c := startCluster(t, 3)
					cluster.CreateTopic("t", 2)
					cluster.SetFault(randomFaults(1, fs...))
					p := newTestProducer(t, c, "t", ProducerConfig{BatchBytes: 200, Unary: unary})
					var wg sync.WaitGroup
					for partition := range 2 {
						wg.Go(func() { appendNumberedRecords(t, p, partition, 300) })
					}

					wg.Wait()
					wantNumberedRecords(t, cluster, "t", 0, 300)
					wantNumberedRecords(t, cluster, "t", 1, 300)
				})
			})
		}
	}
}

func TestProducerSurvivesFailover(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 3)
		cluster.CreateTopic("t", 1)
		acks := make(chan struct{}, 10000)
		p := newTestProducer(t, c, "t", ProducerConfig{BatchBytes: 100, OnAck: func(Ack) { acks <- struct{}{} }})
		var wg sync.WaitGroup
		wg.Go(func() { appendNumberedRecords(t, p, 0, 3000) })

		for round := range 6 {
			for range 3 {
				<-acks // wait for progress between failures
			}

			id := uint64(round%3 + 1)
			cluster.StopNode(id)
			<-acks
			if err := cluster.StartNode(id); err != nil {
				t.Error(err)
			}
			cluster.MoveLeader("t", 0, id)
		}

		wg.Wait()
		wantNumberedRecords(t, cluster, "t", 0, 3000)
	})
}

func TestProducerWaitsForLeader(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 2)
		cluster.CreateTopic("t", 1)
		cluster.MoveLeader("t", 0, 0)
		p := newTestProducer(t, c, "t", ProducerConfig{})
		ticket, err := p.Append(testContext(t), 0, Record{Value: []byte("0")})
		if err != nil {
			t.Fatal(err)
		}

		asked := make(chan struct{})
		var once sync.Once
		cluster.SetFault(func(clienttest.Call) clienttest.Fault {
			once.Do(func() { close(asked) })
			return clienttest.None
		})
		<-asked
		cluster.MoveLeader("t", 0, 2)
		if offset, err := ticket.Wait(testContext(t)); err != nil || offset != 0 {
			t.Fatalf("Wait() after a leader was elected = offset %d, %v, want offset 0", offset, err)
		}
	})
}

func TestProducerRenewsExpiredProducerID(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 1)
		cluster.CreateTopic("t", 1)
		p := newTestProducer(t, c, "t", ProducerConfig{})
		appendNumberedRecords(t, p, 0, 10)
		cluster.ForgetProducers("t", 0)

		for i := 10; i < 20; i++ {
			if _, err := p.Append(testContext(t), 0, Record{Value: fmt.Append(nil, i)}); err != nil {
				t.Fatal(err)
			}
		}

		if err := p.Flush(testContext(t)); err != nil {
			t.Fatal(err)
		}
		wantNumberedRecords(t, cluster, "t", 0, 20)
	})
}

func TestProducerContinuesAfterFailedBatch(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 1)
		cluster.CreateTopic("t", 1)
		var acks []Ack
		p := newTestProducer(t, c, "t", ProducerConfig{OnAck: func(a Ack) { acks = append(acks, a) }})
		cluster.SetFault(func(clienttest.Call) clienttest.Fault { return clienttest.TooLarge })
		if _, err := p.Append(testContext(t), 0, Record{Value: []byte("x")}); err != nil {
			t.Fatal(err)
		}
		if err := p.Flush(testContext(t)); !errors.Is(err, BatchTooLarge) {
			t.Fatalf("Flush() of a rejected batch = %v, want BatchTooLarge", err)
		}

		cluster.SetFault(nil)
		appendNumberedRecords(t, p, 0, 3)
		wantNumberedRecords(t, cluster, "t", 0, 3)
		if len(acks) < 2 || !errors.Is(acks[0].Err, BatchTooLarge) || acks[len(acks)-1].Err != nil {
			t.Fatalf("OnAck received %+v, want BatchTooLarge first and a success last", acks)
		}
	})
}

func TestProducerRetriesDiskFull(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 1)
		cluster.CreateTopic("t", 1)
		refusals := 0
		cluster.SetFault(func(clienttest.Call) clienttest.Fault {
			refusals++
			if refusals > 3 {
				return clienttest.None
			}
			return clienttest.DiskFull
		})

		p := newTestProducer(t, c, "t", ProducerConfig{})
		appendNumberedRecords(t, p, 0, 3)
		wantNumberedRecords(t, cluster, "t", 0, 3)
	})
}

func TestProducerCloseReportsUnknownOutcome(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		for fault, want := range map[clienttest.Fault]error{
			clienttest.SwallowedReply: OutcomeUnknown,
			clienttest.NoLeader:       ErrClosed,
		} {
			cluster, c := startCluster(t, 1)
			cluster.CreateTopic("t", 1)
			cluster.SetRetryAfter(time.Minute)
			called := make(chan struct{})
			var once sync.Once
			cluster.SetFault(func(clienttest.Call) clienttest.Fault {
				once.Do(func() { close(called) })
				return fault
			})

			p := newTestProducer(t, c, "t", ProducerConfig{})
			ticket, err := p.Append(testContext(t), 0, Record{Value: []byte("x")})
			if err != nil {
				t.Fatal(err)
			}

			<-called
			if fault == clienttest.NoLeader {
				// An attempt that is in flight during Close would make the outcome unknown.
				testkit.Eventually(t, "the rejected batch waits for a retry", func() bool {
					p.mu.Lock()
					defer p.mu.Unlock()

					q := p.activeQueues[0]
					return q.lastErr != nil && q.oldestPendingBatch().inFlightSender == nil
				})
			}

			ctx, cancel := context.WithCancel(context.Background())
			cancel()
			if err := p.Close(ctx); !errors.Is(err, context.Canceled) {
				t.Errorf("Close(canceled context) = %v, want context.Canceled", err)
			}
			if _, err := ticket.Wait(testContext(t)); !errors.Is(err, want) {
				t.Errorf("fault %d: Wait() after Close = %v, want %v", fault, err, want)
			}
			if _, err := p.Append(testContext(t), 0, Record{}); !errors.Is(err, ErrClosed) {
				t.Errorf("Append() after Close = %v, want ErrClosed", err)
			}
		}
	})
}

func TestProducerSecondCloseWaits(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 1)
		cluster.CreateTopic("t", 1)
		cluster.MoveLeader("t", 0, 0)
		p := newTestProducer(t, c, "t", ProducerConfig{BufferBytes: 1})
		if _, err := p.Append(testContext(t), 0, Record{Value: []byte("0")}); err != nil {
			t.Fatal(err)
		}

		first := make(chan error, 1)
		go func() { first <- p.Close(testContext(t)) }()

		// The buffer is full, so this Append blocks until the goroutine above has called Close.
		if _, err := p.Append(testContext(t), 0, Record{}); !errors.Is(err, ErrClosed) {
			t.Fatalf("Append() during Close = %v, want ErrClosed", err)
		}

		ended, cancel := context.WithCancel(context.Background())
		cancel()
		if err := p.Close(ended); !errors.Is(err, context.Canceled) {
			t.Errorf("second Close(canceled context) while the first flushes = %v, want context.Canceled", err)
		}

		cluster.MoveLeader("t", 0, 1)
		if err := p.Close(testContext(t)); err != nil {
			t.Error(err)
		}

		wantNumberedRecords(t, cluster, "t", 0, 1)
		if err := <-first; err != nil {
			t.Error(err)
		}
	})
}

func TestProducerFailsAfterClientClose(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		for _, cfg := range []ProducerConfig{{}, {Linger: -1}, {Unary: true}} {
			cluster, c := startCluster(t, 1)
			cluster.CreateTopic("t", 1)
			p := newTestProducer(t, c, "t", cfg)
			appendNumberedRecords(t, p, 0, 1) // establish a connection
			if err := c.Close(); err != nil {
				t.Fatal(err)
			}

			for range 2 { // the second append checks that the Producer keeps failing
				ticket, err := p.Append(testContext(t), 0, Record{})
				if err != nil {
					t.Fatal(err)
				}
				if _, err := ticket.Wait(testContext(t)); !errors.Is(err, ErrClosed) {
					t.Errorf("config %+v: Wait() after Client.Close = %v, want ErrClosed", cfg, err)
				}
			}

			if err := p.Close(testContext(t)); !errors.Is(err, ErrClosed) {
				t.Errorf("config %+v: Producer.Close() after Client.Close = %v, want ErrClosed", cfg, err)
			}
		}
	})
}

func TestProducerFullBufferBlocksAppend(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 1)
		cluster.CreateTopic("t", 1)
		cluster.MoveLeader("t", 0, 0)
		p := newTestProducer(t, c, "t", ProducerConfig{BufferBytes: 1000, BatchBytes: 500})
		ctx, cancel := context.WithCancel(testContext(t))
		time.AfterFunc(20*time.Millisecond, cancel)
		var err error

		taken := 0
		for ; err == nil; taken++ {
			_, err = p.Append(ctx, 0, Record{Value: make([]byte, 100)})
		}

		if !errors.Is(err, context.Canceled) || taken > 10 {
			t.Fatalf("Append call %d without a leader = %v, want a full buffer and context.Canceled by call 10",
				taken, err)
		}

		cluster.MoveLeader("t", 0, 1)
		if _, err := p.Append(testContext(t), 0, Record{Value: make([]byte, 100)}); err != nil {
			t.Fatal(err)
		}
	})
}

func TestProducerFullBufferEndsLinger(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 1)
		cluster.CreateTopic("t", 4)
		p := newTestProducer(t, c, "t", ProducerConfig{BufferBytes: 1000, Linger: time.Hour})
		for i := range 40 {
			if _, err := p.Append(testContext(t), i%4, Record{Value: make([]byte, 100)}); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestProducerRejectsInvalidAppends(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 1)
		cluster.SetRecordBytesMax(100)
		cluster.CreateTopic("t", 1)
		p := newTestProducer(t, c, "t", ProducerConfig{})
		if _, err := p.Append(testContext(t), 0, Record{Value: make([]byte, 101)}); !errors.Is(err, RecordTooLarge) {
			t.Errorf("Append(101 bytes) with a limit of 100 = %v, want RecordTooLarge", err)
		}
		if _, err := p.Append(testContext(t), 1, Record{}); !errors.Is(err, UnknownPartition) {
			t.Errorf("Append(missing partition) = %v, want UnknownPartition", err)
		}
		if _, err := c.NewProducer(testContext(t), "nope", ProducerConfig{}); !errors.Is(err, UnknownTopic) {
			t.Errorf("NewProducer(missing topic) = %v, want UnknownTopic", err)
		}
	})
}

func TestProducerPartitioning(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 2)
		cluster.CreateTopic("t", 4)
		p := newTestProducer(t, c, "t", ProducerConfig{BatchBytes: 200})
		for i := range 400 {
			for _, r := range []Record{{Key: fmt.Append(nil, i), Value: []byte("keyed")}, {Value: []byte("free")}} {
				if _, err := p.Append(testContext(t), AnyPartition, r); err != nil {
					t.Fatal(err)
				}
			}
		}

		if err := p.Flush(testContext(t)); err != nil {
			t.Fatal(err)
		}

		for partition := range 4 {
			records, err := cluster.Records("t", partition)
			if err != nil {
				t.Fatal(err)
			}

			free := 0
			for _, r := range records {
				if r.Key == nil {
					free++
				} else if KeyPartition(r.Key, 4) != partition {
					t.Fatalf("key %q was stored in partition %d, want %d", r.Key, partition, KeyPartition(r.Key, 4))
				}
			}

			if free < 20 {
				t.Errorf("partition %d has %d of the 400 keyless records, want at least 20", partition, free)
			}
		}
	})
}

func TestProducerWorksWhenNodesForwardToLeader(t *testing.T) {
	cluster, c := startCluster(t, 3)
	cluster.SetForward(true)
	cluster.CreateTopic("t", 3)
	p := newTestProducer(t, c, "t", ProducerConfig{})
	for partition := range 3 {
		appendNumberedRecords(t, p, partition, 100)
		wantNumberedRecords(t, cluster, "t", partition, 100)
	}
}
