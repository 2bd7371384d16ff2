package client

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// slowUplink sends 64 KiB per second, and counts the bytes.
type slowUplink struct {
	net.Conn
	sentBytes *atomic.Int64
}

func (c slowUplink) Write(b []byte) (int, error) {
	<-time.After(time.Duration(len(b)) * time.Second / (64 << 10))
	c.sentBytes.Add(int64(len(b)))
	return c.Conn.Write(b)
}

func TestSlowUplinkSendsEachBatchOnce(t *testing.T) {
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		cluster, admin := startCluster(t, 1)
		_, _, err := admin.CreateTopic(testContext(t), "t", 3, 1)
		testkit.Must(t, err)

		var sentBytes atomic.Int64
		dialer := grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := testkit.NetworkOf(t).Dial(ctx, addr)
			return slowUplink{conn, &sentBytes}, err
		})
		c, err := Open(Config{Addrs: cluster.Addrs(), DialOptions: []grpc.DialOption{dialer}})
		testkit.Must(t, err)
		defer func() { testkit.Must(t, c.Close()) }()

		record := Record{Value: make([]byte, 900_000)}
		for _, unary := range []bool{false, true} {
			// Each upload takes 14 s. Those of the unary producer run one at a time only within a partition.
			p := newTestProducer(t, c, "t", ProducerConfig{Unary: unary, DeliveryTimeout: 20 * time.Second})
			for partition := range 3 {
				if unary {
					partition = 0
				}
				_, err := p.Append(testContext(t), partition, record)
				testkit.Must(t, err)
			}
			testkit.Must(t, p.Flush(testContext(t)))
		}
		_, err = c.AppendOnce(testContext(t), "t", 0, record)
		testkit.Must(t, err)

		if got := sentBytes.Load() / int64(len(record.Value)); got != 7 {
			t.Errorf("the client sent the bytes of %d records, want 7", got)
		}
	})
}

func TestOnlyDefaultBatchesGrowUnderBacklog(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		_, c := startCluster(t, 1)
		_, _, err := c.CreateTopic(testContext(t), "t", 1, 1)
		testkit.Must(t, err)

		for batchBytes, want := range map[int]int{0: 9, 256 << 10: 2} {
			largest := 0
			p := newTestProducer(t, c, "t", ProducerConfig{
				BatchBytes: batchBytes, OnAck: func(a Ack) { largest = max(largest, a.Records) },
			})

			// The lock keeps acknowledgments from ending the backlog.
			record := Record{Value: make([]byte, 100_000)}
			p.mu.Lock()
			for range 30 {
				p.bufferedBytes += record.Bytes()
				p.addRecord(p.partitionQueues[0], record, record.Bytes(), time.Now())
			}
			p.mu.Unlock()

			testkit.Must(t, p.Close(testContext(t)))
			if largest != want {
				t.Errorf("with BatchBytes %d, the largest batch has %d records, want %d", batchBytes, largest, want)
			}
		}
	})
}

func TestUploadQueueExcusesOnlyUploads(t *testing.T) {
	var u uploadQueue
	at := func(seconds time.Duration) time.Time { return testStartTime.Add(seconds * time.Second) }
	want := func(requestID uint64, seconds time.Duration, want bool) {
		t.Helper()
		if got := u.mayBeUploading(requestID, at(seconds)); got != want {
			t.Errorf("mayBeUploading(%d) after %d s = %t, want %t", requestID, seconds, got, want)
		}
	}

	u.add(uploadingMessage{1, 10 * uploadBytesPerSecondMin}, at(0))
	u.add(uploadingMessage{3, 20 * uploadBytesPerSecondMin}, at(0))
	want(3, 9, true)
	want(3, 10, false)

	u.confirm(2, at(5))
	want(1, 5, false)
	want(3, 24, true)
	want(3, 25, false)
}
