package client

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// The partition of an item selects the behavior of appendMock.
const (
	partitionStored   = iota
	partitionStuck    // gets no result
	partitionSlow     // gets its result when appendMock.release is closed
	partitionConflict // fails with OffsetInUse
	partitionBreaking // ends the first stream
)

type appendMock struct {
	multiraftv1.UnimplementedLogServiceServer
	release              chan struct{}
	opened, ended, items atomic.Int64
}

func (m *appendMock) Append(rpc grpc.BidiStreamingServer[multiraftv1.AppendRequest, multiraftv1.AppendResponse]) error {
	isFirst := m.opened.Add(1) == 1
	defer m.ended.Add(1)

	for {
		req, err := rpc.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}

		for _, it := range req.GetItems() {
			m.items.Add(1)
			result := &multiraftv1.AppendResult{RequestId: it.GetRequestId()}
			result.Outcome = &multiraftv1.AppendResult_Receipt{Receipt: &multiraftv1.Receipt{}}

			switch p := it.GetPartition(); {
			case p == partitionStuck:
				continue
			case p == partitionSlow:
				<-m.release
			case p == partitionConflict:
				result.Outcome = &multiraftv1.AppendResult_Error{
					Error: &multiraftv1.AppendError{Reason: string(OffsetInUse)},
				}
			case p == partitionBreaking && isFirst:
				return status.Error(codes.Unavailable, "broken")
			}

			if err := rpc.Send(&multiraftv1.AppendResponse{Results: []*multiraftv1.AppendResult{result}}); err != nil {
				return err
			}
		}
	}
}

// sharedAppendFunc calls AppendShared with one item of the given size for each partition.
type sharedAppendFunc func(ctx context.Context, bytes int, partitions ...uint32) error

func withAppendMock(t *testing.T, test func(*testing.T, *appendMock, sharedAppendFunc)) {
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		addr := unusedAddrs(t, 1)[0]
		listener, err := testkit.NetworkOf(t).Listen(addr)
		testkit.Must(t, err)

		mock := &appendMock{release: make(chan struct{})}
		server := grpc.NewServer()
		multiraftv1.RegisterLogServiceServer(server, mock)
		multiraftv1.RegisterAdminServiceServer(server, minimalAdminService{})
		go server.Serve(listener) // returns at Stop
		defer server.Stop()

		c, err := Open(onTestNetwork(t, Config{Addrs: []string{addr}}))
		testkit.Must(t, err)
		defer c.Close()

		var streams AppendStreams
		test(t, mock, func(ctx context.Context, bytes int, partitions ...uint32) error {
			var items []*multiraftv1.AppendItem
			for _, p := range partitions {
				batch := &multiraftv1.AppendItem_Batch{Batch: make([]byte, bytes)}
				items = append(items, &multiraftv1.AppendItem{Partition: p, ExpectedOffset: new(int64), Content: batch})
			}
			return c.Mirrors().AppendShared(ctx, &streams, 0, items)
		})

		streams.Close()
		mock.wantStreams(t, mock.opened.Load(), mock.opened.Load())
	})
}

func (m *appendMock) wantStreams(t *testing.T, opened, ended int64) {
	t.Helper()
	synctest.Wait()
	if m.opened.Load() != opened || m.ended.Load() != ended {
		t.Errorf("%d streams were opened and %d have ended, want %d and %d",
			m.opened.Load(), m.ended.Load(), opened, ended)
	}
}

func TestAppendSharedUsesOneStream(t *testing.T) {
	withAppendMock(t, func(t *testing.T, mock *appendMock, appendShared sharedAppendFunc) {
		var calls sync.WaitGroup
		for i := range 100 {
			calls.Go(func() {
				partition, want := uint32(partitionStored), error(nil)
				if i%2 == 0 {
					partition, want = partitionConflict, OffsetInUse
				}
				if err := appendShared(t.Context(), 10, partition, partition); !errors.Is(err, want) {
					t.Errorf("AppendShared(partition %d) = %v, want %v", partition, err, want)
				}
			})
		}
		calls.Wait()
		mock.wantStreams(t, 1, 0)

		testkit.Must(t, appendShared(t.Context(), sharedRequestBytesMax, partitionStored))
		mock.wantStreams(t, 2, 1)
	})
}

func TestAppendSharedResumesAfterFailure(t *testing.T) {
	withAppendMock(t, func(t *testing.T, mock *appendMock, appendShared sharedAppendFunc) {
		testkit.Must(t, appendShared(t.Context(), 10, partitionStored, partitionBreaking))
		mock.wantStreams(t, 2, 1)
		if got := mock.items.Load(); got != 3 {
			t.Errorf("the node received %d items, want 3, because only the second is sent again", got)
		}
	})
}

// A call that gives up must neither fail the other calls on its stream, nor leave the stream open.
func TestAppendSharedIsolatesStuckPartition(t *testing.T) {
	withAppendMock(t, func(t *testing.T, mock *appendMock, appendShared sharedAppendFunc) {
		ctx, cancel := context.WithCancel(t.Context())
		stuck, slow := make(chan error), make(chan error)
		go func() { stuck <- appendShared(ctx, 10, partitionStuck) }()
		synctest.Wait()
		testkit.Must(t, appendShared(t.Context(), 10, partitionStored))

		go func() { slow <- appendShared(t.Context(), 10, partitionSlow) }()
		mock.wantStreams(t, 1, 0)
		cancel()
		if err := <-stuck; !errors.Is(err, context.Canceled) {
			t.Errorf("canceled AppendShared() = %v, want context.Canceled", err)
		}

		testkit.Must(t, appendShared(t.Context(), 10, partitionStored))
		mock.wantStreams(t, 2, 0)

		close(mock.release)
		testkit.Must(t, <-slow)
		mock.wantStreams(t, 2, 1)
		if got := mock.items.Load(); got != 4 {
			t.Errorf("the node received %d items, want 4, each of them once", got)
		}
	})
}

func TestAppendSharedLimitsPendingItems(t *testing.T) {
	withAppendMock(t, func(t *testing.T, mock *appendMock, appendShared sharedAppendFunc) {
		ctx, cancel := context.WithCancel(t.Context())
		var calls sync.WaitGroup
		for range sharedStreamItemsMax / sharedRequestItemsMax {
			calls.Go(func() {
				err := appendShared(ctx, 10, slices.Repeat([]uint32{partitionStuck}, sharedRequestItemsMax)...)
				if !errors.Is(err, context.Canceled) {
					t.Errorf("canceled AppendShared() = %v, want context.Canceled", err)
				}
			})
		}
		mock.wantStreams(t, 1, 0)

		testkit.Must(t, appendShared(t.Context(), 10, partitionStored))
		mock.wantStreams(t, 2, 1)
		cancel()
		calls.Wait()
	})
}

// minimalAdminService serves the one call that a Client makes before its first change.
type minimalAdminService struct {
	multiraftv1.UnimplementedAdminServiceServer
}

func (minimalAdminService) DescribeRegistry(
	context.Context, *multiraftv1.DescribeRegistryRequest,
) (*multiraftv1.DescribeRegistryResponse, error) {
	return new(multiraftv1.DescribeRegistryResponse), nil
}
