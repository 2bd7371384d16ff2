package client_test

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const batchedJobs = 20

// ackCalls counts a worker's acknowledging RPCs.
type ackCalls struct{ single, batches atomic.Int32 }

// interceptAcks delays each acknowledging RPC, so that the results of concurrent jobs gather. onBatch
// replaces the sending of a batch.
func (f *workFixture) interceptAcks(onBatch func(reply any, send func() error) error) *ackCalls {
	calls := new(ackCalls)
	f.config.DialOptions = append(f.config.DialOptions, grpc.WithChainUnaryInterceptor(func(
		ctx context.Context, method string, req, reply any,
		conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
	) error {
		send := func() error { return invoke(ctx, method, req, reply, conn, opts...) }
		switch req.(type) {
		case *multiraftv1.AcknowledgeRequest:
			calls.single.Add(1)
			testkit.AdvanceClock(f.t, time.Millisecond)
		case *multiraftv1.AcknowledgeBatchRequest:
			calls.batches.Add(1)
			testkit.AdvanceClock(f.t, time.Millisecond)
			return onBatch(reply, send)
		}
		return send()
	}))
	return calls
}

// runBatchedJobs runs the jobs of withBatchedJobs concurrently, and expects one attempt for each.
func (f *workFixture) runBatchedJobs() {
	f.t.Helper()
	w := f.startWorker(client.WorkConfig{Parallel: batchedJobs})
	calls := strings.Join(slices.Concat(slices.Repeat([]string{"ok1"}, batchedJobs-1), []string{"reject1"}), " ")
	w.awaitCalls(calls)
	f.awaitCounts(queueCounts{dead: 1})
	w.finish(calls)
}

func withBatchedJobs(t *testing.T, size int, test func(*testing.T, *workFixture)) {
	withWorkFixture(t, size, strings.Repeat("ok ", batchedJobs/2)+"reject"+strings.Repeat(" ok", batchedJobs/2-1), test)
}

func TestWorkAcknowledgesInBatches(t *testing.T) {
	testkit.Integration(t)
	withBatchedJobs(t, 3, func(t *testing.T, f *workFixture) {
		desc, err := f.admin.Describe(t.Context(), "t", true)
		testkit.Must(t, err)

		// Every call goes to a follower, which forwards it.
		follower, err := grpc.NewClient("passthrough:///"+desc.GetNodes()[desc.GetPartitions()[0].GetLeader()%3].
			GetClientAddr(), append(f.config.DialOptions, grpc.WithTransportCredentials(insecure.NewCredentials()))...)
		testkit.Must(t, err)
		defer func() { testkit.Must(t, follower.Close()) }()

		calls := f.interceptAcks(func(_ any, send func() error) error { return send() })
		f.config.DialOptions = append(f.config.DialOptions, grpc.WithChainUnaryInterceptor(func(
			ctx context.Context, method string, req, reply any,
			_ *grpc.ClientConn, _ grpc.UnaryInvoker, opts ...grpc.CallOption,
		) error {
			return follower.Invoke(ctx, method, req, reply, opts...)
		}))

		f.runBatchedJobs()
		if single, batches := calls.single.Load(), calls.batches.Load(); single+batches > 2 {
			t.Errorf("%d jobs took %d single calls and %d batches, want at most 2 calls", batchedJobs, single, batches)
		}
	})
}

func TestWorkSendsLoneResultsSingly(t *testing.T) {
	withWorkFixture(t, 1, "ok ok", func(t *testing.T, f *workFixture) {
		calls := f.interceptAcks(func(_ any, send func() error) error { return send() })
		w := f.startWorker(client.WorkConfig{})
		f.awaitCounts(queueCounts{})
		w.finish("ok1 ok1")
		if single, batches := calls.single.Load(), calls.batches.Load(); single != 2 || batches != 0 {
			t.Errorf("2 jobs took %d single calls and %d batches, want 2 and 0", single, batches)
		}
	})
}

// A node of release 0.6.0 lacks the RPC, and the worker must not try it for every batch.
func TestWorkFallsBackWithoutBatchRPC(t *testing.T) {
	withBatchedJobs(t, 1, func(t *testing.T, f *workFixture) {
		respond := make(chan struct{})
		calls := f.interceptAcks(func(any, func() error) error {
			<-respond
			return status.Error(codes.Unimplemented, "unknown method AcknowledgeBatch")
		})

		// More results arrive while the first batch is in flight.
		w := f.startWorker(client.WorkConfig{Parallel: 2 * batchedJobs})
		testkit.Eventually(t, "the worker sends a batch", func() bool { return calls.batches.Load() == 1 })
		_, err := f.admin.AppendOnce(t.Context(), "t", 0, make([]client.Record, batchedJobs)...)
		testkit.Must(t, err)
		testkit.AdvanceClock(t, 100*time.Millisecond)
		close(respond)
		f.awaitCounts(queueCounts{dead: 1})

		w.stop()
		testkit.Must(t, w.wait())
		if single, batches := calls.single.Load(), calls.batches.Load(); single != 2*batchedJobs || batches != 1 {
			t.Errorf("the jobs took %d single calls and %d batches, want %d and 1", single, batches, 2*batchedJobs)
		}
	})
}

// Neither a missing result nor a failed one counts as success.
func TestWorkResendsUnsettledResults(t *testing.T) {
	withBatchedJobs(t, 1, func(t *testing.T, f *workFixture) {
		calls := f.interceptAcks(func(reply any, _ func() error) error {
			reply.(*multiraftv1.AcknowledgeBatchResponse).Results = []*multiraftv1.AcknowledgeResult{
				{}, {Reason: string(client.NotLeader)},
			}
			return nil
		})

		f.runBatchedJobs()
		if calls.batches.Load() == 0 {
			t.Error("the worker sent no batch, want one")
		}
	})
}

// The repeated acknowledgements find their receipts used, which must not be reported as lost results.
func TestWorkSurvivesUnknownBatchOutcome(t *testing.T) {
	for name, lose := range map[string]func(*multiraftv1.AcknowledgeBatchResponse) error{
		"response": func(*multiraftv1.AcknowledgeBatchResponse) error {
			return status.Error(codes.Unavailable, "the connection was lost")
		},
		"results": func(resp *multiraftv1.AcknowledgeBatchResponse) error {
			for _, r := range resp.GetResults() {
				r.Succeeded, r.Reason = false, string(client.OutcomeUnknown)
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			withBatchedJobs(t, 1, func(t *testing.T, f *workFixture) {
				var log bytes.Buffer
				f.config.Logger = slog.New(slog.NewTextHandler(&log, nil))

				var wasLost atomic.Bool
				f.interceptAcks(func(reply any, send func() error) error {
					if err := send(); err != nil || wasLost.Swap(true) {
						return err
					}
					return lose(reply.(*multiraftv1.AcknowledgeBatchResponse))
				})

				f.runBatchedJobs()
				if !wasLost.Load() || strings.Contains(log.String(), "not stored") {
					t.Errorf("lost = %v, log = %s, want a lost outcome and no warning about it", wasLost.Load(), &log)
				}
			})
		})
	}
}
