package node

import (
	"crypto/rand"
	"errors"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/raftcore/recovery"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// A disaster recovery truncates the log at offset 3, and the log start offset then moves to 5.
func TestReaderSkipsTruncatedAfterRecovery(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		const truncatedAt, logStart = 3, 5
		c := newProxiedCluster(t, nil)
		topicID, _, err := c.client.CreateTopicOf(c.ctx, [client.RequestIDBytes]byte([]byte(rand.Text())),
			client.NewTopic{Name: "t", Partitions: 1, Replicas: 3})
		must(t, err)
		appendRecords := func(count int) {
			for range count {
				_, err := c.client.AppendOnce(c.ctx, "t", 0, client.Record{Value: []byte("x")})
				must(t, err)
			}
		}

		// Without node 3, every acknowledged record is on node 1.
		c.stopNode(3)
		appendRecords(truncatedAt)
		c.stopNode(2)
		c.recoverOnNode1(func(*recovery.Report) {})
		appendRecords(5)
		must(t, c.client.DeleteRecords(c.ctx, topicID, 0, logStart))

		for _, tc := range []struct {
			from            int64
			follows, skips  bool
			wantSkippedFrom int64
			wantErr         error
		}{
			{from: 1, skips: true, wantSkippedFrom: 1},
			{from: 1, skips: true, follows: true, wantSkippedFrom: 1},
			{from: 7, skips: true, follows: true, wantSkippedFrom: truncatedAt},
			{from: 4, skips: true, wantErr: client.ErrLogRewound},
			{from: 1, wantErr: client.OffsetOutOfRange},
		} {
			r, err := c.client.NewReader(c.ctx, "t",
				client.ReadConfig{From: client.Offset(tc.from), Follow: tc.follows, Recovery: new(uint64)})
			must(t, err)

			var skipped [2]int64
			if tc.skips {
				r.SkipTruncated(func(from, next int64) { skipped = [2]int64{from, next} })
			}

			record, err := r.Next(c.ctx)
			if !errors.Is(err, tc.wantErr) ||
				err == nil && (record.Offset != logStart || skipped != [2]int64{tc.wantSkippedFrom, logStart}) {
				t.Errorf("Next() = offset %d, %v after skipping %v, want offset %d or the error of %+v",
					record.Offset, err, skipped, logStart, tc)
			}
			must(t, r.Close())
		}
	})
}
