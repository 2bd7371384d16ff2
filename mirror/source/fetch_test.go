package source_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/copier"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/mirror/source"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/mirrortest"
)

// fetchFixture is a source whose topic "orders" has one record in partition 0 and none in
// partition 1.
type fetchFixture struct {
	*clusters.Pair
	t          *testing.T
	old, here  *mirrortest.Cluster
	proxy      *fetchProxy
	partitions []source.LedPartition
	fetcher    *source.Fetcher // set by startFetcher
}

func withFetchProxy(t *testing.T, proxy *fetchProxy, test func(*testing.T, *fetchFixture)) {
	testkit.Integration(t)
	mirrortest.WithTwoClusters(t, 1, func(t *testing.T, old, here *mirrortest.Cluster) {
		old.Produce("orders", "first")
		both := clusters.NewPair(proxy.open(t, old), here.Client)
		f := &fetchFixture{Pair: both, t: t, old: old, here: here, proxy: proxy}

		testkit.Eventually(t, "both partitions serve fetches", func() error {
			meta, err := f.Source.Metadata(t.Context(), 0)
			if err != nil {
				return err
			}

			f.partitions = source.PartitionsOf(meta.Topics["orders"])
			_, err = f.Source.ListOffsets(t.Context(), source.HighWatermark, f.partitions...)
			return err
		})
		test(t, f)
	})
}

func (f *fetchFixture) at(partition int, offset int64) source.FetchPosition {
	return source.FetchPosition{LedPartition: f.partitions[partition], Offset: offset}
}

// startCopier runs a copier until the test ends.
func (f *fetchFixture) startCopier() {
	result := make(chan error)
	cfg := copier.Config{Logger: slog.New(slog.NewTextHandler(f.t.Output(), nil))}
	go func() { result <- copier.Run(f.t.Context(), f.Pair, cfg) }()
	f.t.Cleanup(func() { testkit.Must(f.t, <-result) })
}

func (f *fetchFixture) startFetcher() *source.Fetcher {
	f.fetcher = source.NewFetcher(f.t.Context(), f.Source, 0)
	f.t.Cleanup(f.fetcher.Wait)
	return f.fetcher
}

// summarizeResults shows each result as its high watermark, with "+" if it has records.
func summarizeResults(results ...source.FetchResult) string {
	var all []string
	for _, r := range results {
		switch {
		case errors.Is(r.Err, source.ErrThrottled):
			all = append(all, "throttled")
		case errors.Is(r.Err, kerr.OffsetOutOfRange):
			all = append(all, "range")
		case errors.Is(r.Err, source.ErrResponseRejected):
			all = append(all, "rejected")
		case r.Err != nil:
			all = append(all, "error")
		case len(r.Batches) > 0:
			all = append(all, fmt.Sprint(r.HighWatermark, "+"))
		default:
			all = append(all, fmt.Sprint(r.HighWatermark))
		}
	}
	return strings.Join(all, " ")
}

func (f *fetchFixture) wantResult(s *source.Subscription, want string) {
	f.t.Helper()
	select {
	case r := <-s.Results:
		f.fetcher.Release(&r)
		if got := summarizeResults(r); got != want {
			f.t.Fatalf("result of the subscription = %s (%v), want %s", got, r.Err, want)
		}
	case <-time.After(2 * time.Minute):
		f.t.Fatalf("the subscription received no result, want %s", want)
	}
}

func TestFetchWithoutTopicIDs(t *testing.T) {
	withFetchProxy(t, &fetchProxy{hidesTopicIDs: true}, func(t *testing.T, f *fetchFixture) {
		r := f.Source.FetchStored(t.Context(), f.at(0, 0), 1)
		if got := summarizeResults(r); got != "1+" || f.partitions[0].TopicID != [16]byte{} {
			t.Fatalf("fetchStored(%v) = %s (%v), want a record of a topic without an ID", f.at(0, 0), got, r.Err)
		}

		f.startCopier()
		f.here.AwaitCopyOf(f.old, "orders")
		f.old.Produce("orders", "second")
		f.here.AwaitCopyOf(f.old, "orders")
	})
}

// readRemotely imitates Kafka 3.6 with all records in tiered storage.
func (p *fetchProxy) readRemotely(f *proxiedFetch) *kmsg.FetchResponse {
	const readTime = 3 * time.Second
	wait := time.Duration(f.MaxWaitMillis) * time.Millisecond

	resp := f.forward()
	for i, partition := range partitionsWithRecords(resp) {
		if i == 0 {
			async.Sleep(p.ctx, min(wait, readTime))
		}
		if i > 0 || wait < readTime {
			partition.RecordBatches = nil
		}
	}
	return resp
}

func TestFetchFromTieredStorage(t *testing.T) {
	withFetchProxy(t, &fetchProxy{}, func(t *testing.T, f *fetchFixture) {
		f.proxy.handle(f.proxy.readRemotely)
		if got := summarizeResults(f.Source.FetchStored(t.Context(), f.at(0, 0), 1)); got != "1+" {
			t.Errorf("fetchStored() of a remote record = %s, want 1+", got)
		}

		start := time.Now()
		got := summarizeResults(f.Source.FetchStored(t.Context(), f.at(0, 1), 1))
		if waited := time.Since(start); got != "1" || waited >= source.IdleFetchWait {
			t.Errorf("fetchStored() at the end = %s after %v, want 1 without a wait", got, waited)
		}

		_, err := f.old.AppendOnce(t.Context(), "orders", 1, client.Record{})
		testkit.Must(t, err)
		f.startCopier()
		f.here.AwaitCopyOf(f.old, "orders")
	})
}

func TestFetcherPollsForMissingRecords(t *testing.T) {
	withFetchProxy(t, &fetchProxy{}, func(t *testing.T, f *fetchFixture) {
		var requests atomic.Int64
		f.proxy.handle(func(req *proxiedFetch) *kmsg.FetchResponse {
			requests.Add(1)
			resp := req.forward()
			for _, t := range resp.Topics {
				t.Partitions[0].HighWatermark = 5
				t.Partitions[0].LastStableOffset = 5
			}
			return resp
		})

		s := f.startFetcher().Subscribe(f.at(1, 0))
		f.wantResult(s, "5")
		s.Request(0)
		testkit.AdvanceClock(t, 10*source.IdleFetchWait)
		if got := requests.Load(); got > 25 {
			t.Errorf("the fetcher sent %d requests in 10 long polls, want about 20", got)
		}
	})
}

// throttleFirst imitates Kafka's response to a client that is over its quota, for count requests.
func throttleFirst(t *testing.T, count int64, throttle time.Duration) func(*proxiedFetch) *kmsg.FetchResponse {
	var requests atomic.Int64
	return func(f *proxiedFetch) *kmsg.FetchResponse {
		if requests.Add(1) > count {
			return f.forward()
		}

		testkit.AdvanceClock(t, time.Millisecond) // concurrent requests are sent before the response arrives
		f.muteFor = throttle
		return &kmsg.FetchResponse{ThrottleMillis: int32(throttle.Milliseconds())}
	}
}

func TestFetchStoredWaitsForQuota(t *testing.T) {
	withFetchProxy(t, &fetchProxy{}, func(t *testing.T, f *fetchFixture) {
		f.proxy.handle(throttleFirst(t, 2, 3*bounded.RequestTimeout))
		var calls sync.WaitGroup
		for range 3 {
			calls.Go(func() {
				if r := f.Source.FetchStored(t.Context(), f.at(0, 0), 1); summarizeResults(r) != "1+" {
					t.Errorf("fetchStored() under a quota = %s (%v), want 1+", summarizeResults(r), r.Err)
				}
			})
		}
		calls.Wait()

		f.proxy.handle(throttleFirst(t, 1, time.Hour))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := f.Source.FetchStored(ctx, f.at(0, 0), 1).Err; !errors.Is(err, source.ErrThrottled) ||
			!errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("fetchStored() = %v, want the quota and the deadline as causes", err)
		}
	})
}

// Under a quota, multiraftd lists the partition without its records.
func TestFetchStoredRetriesWithheldRecords(t *testing.T) {
	withFetchProxy(t, &fetchProxy{}, func(t *testing.T, f *fetchFixture) {
		f.proxy.handle(func(req *proxiedFetch) *kmsg.FetchResponse {
			f.proxy.handle(nil)
			resp := req.forward()
			resp.ThrottleMillis = 4000
			partitionsWithRecords(resp)[0].RecordBatches = nil
			return resp
		})

		if got := summarizeResults(f.Source.FetchStored(t.Context(), f.at(0, 0), 1)); got != "1+" {
			t.Errorf("fetchStored() = %s, want 1+", got)
		}
	})
}

func TestFetcherWaitsForQuota(t *testing.T) {
	withFetchProxy(t, &fetchProxy{}, func(t *testing.T, f *fetchFixture) {
		f.proxy.handle(throttleFirst(t, 2, 3*bounded.RequestTimeout))
		f.wantResult(f.startFetcher().Subscribe(f.at(0, 0)), "1+")
	})
}

// summarizeRequest shows the session epoch, and the added and forgotten partitions.
func summarizeRequest(req *kmsg.FetchRequest) string {
	text := fmt.Sprint("e", req.SessionEpoch)
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			text += fmt.Sprintf(" %d@%d", p.Partition, p.FetchOffset)
		}
	}
	for _, t := range req.ForgottenTopics {
		text += fmt.Sprint(" -", t.Partitions)
	}
	return text
}

func TestFetchSessionRecovers(t *testing.T) {
	type fault = func(*proxiedFetch) *kmsg.FetchResponse
	evict := func(f *proxiedFetch) *kmsg.FetchResponse {
		f.SessionID++
		return f.forward()
	}
	skipEpoch := func(f *proxiedFetch) *kmsg.FetchResponse {
		f.SessionEpoch++
		return f.forward()
	}
	refuse := func(f *proxiedFetch) *kmsg.FetchResponse {
		f.SessionEpoch = source.EpochNoSession
		return f.forward()
	}
	lose := func(f *proxiedFetch) *kmsg.FetchResponse {
		f.forward()
		return nil
	}
	throttle := func(f *proxiedFetch) *kmsg.FetchResponse {
		return &kmsg.FetchResponse{SessionID: f.forward().SessionID, ThrottleMillis: 1}
	}
	omit := func(f *proxiedFetch) *kmsg.FetchResponse {
		return &kmsg.FetchResponse{SessionID: f.forward().SessionID}
	}

	withFetchProxy(t, &fetchProxy{}, func(t *testing.T, f *fetchFixture) {
		start, end, beyond, empty := f.at(0, 0), f.at(0, 1), f.at(0, 9), f.at(1, 0)
		unnamed := empty
		unnamed.TopicID = [16]byte{}

		var session source.FetchSession
		for i, step := range []struct {
			positions         []source.FetchPosition
			fault             fault // applies to the step's first request
			requests, results string
		}{
			{[]source.FetchPosition{start, empty}, refuse, "e0 0@0 1@0", "1+ 0"},
			{[]source.FetchPosition{start, empty}, nil, "e0 0@0 1@0", "1+ 0"},
			{[]source.FetchPosition{end, empty}, nil, "e1 0@1", "1 0"},
			{[]source.FetchPosition{end, empty}, nil, "e2", "1 0"},
			{[]source.FetchPosition{empty}, nil, "e3 -[0]", "0"},
			{[]source.FetchPosition{empty, end}, nil, "e4 0@1", "0 1"},
			{[]source.FetchPosition{empty, start}, throttle, "e5 0@0", "throttled throttled"},
			{[]source.FetchPosition{empty, start}, nil, "e6", "0 1+"},
			{[]source.FetchPosition{empty, beyond}, nil, "e7 0@9", "0 range"},
			{[]source.FetchPosition{empty, end}, nil, "e8 0@1", "0 1"},
			{[]source.FetchPosition{empty, end}, evict, "e9, e0 1@0 0@1", "0 1"},
			{[]source.FetchPosition{empty, end}, skipEpoch, "e1, e0 1@0 0@1", "0 1"},
			{[]source.FetchPosition{end}, lose, "e1 -[1]", "error"},
			{[]source.FetchPosition{end}, nil, "e0 0@1", "1"},
			{[]source.FetchPosition{end, empty}, omit, "e1 1@0", "1 error"},
			{[]source.FetchPosition{end, empty}, nil, "e0 0@1 1@0", "1 0"},
			{[]source.FetchPosition{start, unnamed}, nil, "e0 0@0 1@0", "1+ 0"},
			{[]source.FetchPosition{unnamed}, nil, "e1 -[0]", "0"},
		} {
			requests := make(chan string, 10)
			f.proxy.handle(func(req *proxiedFetch) *kmsg.FetchResponse {
				requests <- summarizeRequest(req.FetchRequest)
				if step.fault != nil && len(requests) == 1 {
					return step.fault(req)
				}
				return req.forward()
			})

			limits := source.LongPollLimits(0, source.FetchBytesMax)
			results, _ := session.Fetch(t.Context(), f.Source, limits, step.positions)
			sent := <-requests
			for len(requests) > 0 {
				sent += ", " + <-requests
			}
			if got := summarizeResults(results...); sent != step.requests || got != step.results {
				t.Fatalf("step %d sent %q and returned %q, want %q and %q", i, sent, got, step.requests, step.results)
			}
		}
	})
}

// The broker omits an unchanged partition, but each new subscription needs a first result.
func TestFetcherResubscribesInSession(t *testing.T) {
	withFetchProxy(t, &fetchProxy{}, func(t *testing.T, f *fetchFixture) {
		fetcher := f.startFetcher()
		first := fetcher.Subscribe(f.at(0, 1))
		f.wantResult(first, "1")
		first.Request(1)
		testkit.AdvanceClock(t, 3*source.IdleFetchWait)

		f.proxy.handle(func(req *proxiedFetch) *kmsg.FetchResponse {
			if req.SessionEpoch <= 0 || len(req.Topics) > 0 {
				t.Errorf("request of an idle fetcher = %s, want no partitions", summarizeRequest(req.FetchRequest))
			}
			return req.forward()
		})

		second := fetcher.Subscribe(f.at(0, 1))
		first.Close()
		f.wantResult(second, "1")
	})
}

// A subscription must never receive the records for the offset of another one.
func TestFetcherSeparatesSubscriptions(t *testing.T) {
	withFetchProxy(t, &fetchProxy{}, func(t *testing.T, f *fetchFixture) {
		fetcher := f.startFetcher()
		first := fetcher.Subscribe(f.at(0, 1))
		f.wantResult(first, "1")
		first.Request(1)

		second := fetcher.Subscribe(f.at(0, 0))
		testkit.AdvanceClock(t, 3*source.IdleFetchWait)
		if len(first.Results) > 0 {
			t.Fatalf("the subscription at the end received %s, want nothing", summarizeResults(<-first.Results))
		}

		first.Close()
		f.wantResult(second, "1+")
	})
}

func TestFetcherIsolatesOversizedBatch(t *testing.T) {
	withFetchProxy(t, &fetchProxy{}, func(t *testing.T, f *fetchFixture) {
		f.proxy.handle(func(req *proxiedFetch) *kmsg.FetchResponse {
			resp := req.forward()
			for _, p := range partitionsWithRecords(resp) {
				req.isOversized = req.isOversized || p.Partition == 0
			}
			return resp
		})

		fetcher := f.startFetcher()
		large, other := fetcher.Subscribe(f.at(0, 1)), fetcher.Subscribe(f.at(1, 0))
		f.wantResult(large, "1")
		f.wantResult(other, "0")
		large.Request(1)
		other.Request(0)
		testkit.AdvanceClock(t, 3*source.IdleFetchWait)

		f.old.Produce("orders", "large")
		f.wantResult(large, "rejected")

		_, err := f.old.AppendOnce(t.Context(), "orders", 1, client.Record{})
		testkit.Must(t, err)
		f.wantResult(other, "1+")
	})
}
