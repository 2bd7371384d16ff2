package node

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/credentials/insecure"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/engine"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// journalReads counts the bytes that are read from journal files, and can corrupt them.
type journalReads struct {
	bytes   atomic.Int64
	corrupt atomic.Bool
}

type observedJournalFS struct {
	journal.FS
	reads *journalReads
}

func (fs observedJournalFS) Open(name string) (journal.File, error) {
	f, err := fs.FS.Open(name)
	return observedJournalFile{f, fs.reads}, err
}

type observedJournalFile struct {
	journal.File
	reads *journalReads
}

func (f observedJournalFile) ReadAt(b []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(b, offset)
	f.reads.bytes.Add(int64(n))
	if n > 0 && f.reads.corrupt.Load() {
		b[n-1] ^= 1
	}
	return n, err
}

// readInChunks returns the concatenated batches of the topic, with their append times.
func (l *compactedTestTopic) readInChunks(chunkBytes uint32) (all []byte, err error) {
	conn, err := dialGRPC(l.t, l.cluster.Configs[1].ClientAddr, insecure.NewCredentials())
	must(l.t, err)
	defer func() { must(l.t, conn.Close()) }()

	desc, err := l.cluster.client.Describe(l.ctx, l.name, false)
	must(l.t, err)

	stream, err := multiraftv1.NewLogServiceClient(conn).Read(l.ctx, &multiraftv1.ReadRequest{
		TopicId: desc.GetTopicId(), From: &multiraftv1.ReadRequest_Offset{},
		MaxBytes: chunkBytes, TakesGaps: true, LogTimes: true,
	})
	must(l.t, err)

	for {
		resp, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return all, nil
		}
		if err != nil {
			return all, err
		}
		all = append(all, bytes.Join(resp.GetBatches(), nil)...)
	}
}

func TestSmallFetchReadsPartOfPack(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		var reads journalReads
		c := newProxiedCluster(t, func(c *proxiedCluster) {
			c.configureNode = func(cfg *Config) {
				options := engine.JournalOptions{SegmentDir: observedJournalFS{journal.NewMemFS(), &reads}}
				kv, err := engine.OpenJournaled(engine.MemIndex{MemKV: store.NewMem()}, options)
				must(t, err)
				cfg.KV = kv
				c.kvs[cfg.ID] = kv
			}
		})

		topic := newCompactedTestTopic(t, c, "t", 1)
		random := testkit.Rand()
		for range 500 {
			topic.appendKeyValues(fmt.Sprint(random.IntN(1000), "=", strings.Repeat("v", random.IntN(8<<10))))
		}

		topic.awaitCompacted(1)
		want, err := topic.readInChunks(1 << 20)
		must(t, err)

		for _, chunkBytes := range []uint32{16 << 10, 100 << 10, 1} {
			reads.bytes.Store(0)
			got, err := topic.readInChunks(chunkBytes)
			if err != nil || !bytes.Equal(got, want) {
				t.Fatalf("Read(max_bytes %d) = %d bytes, %v, want the %d bytes of a large read",
					chunkBytes, len(got), err, len(want))
			}

			n := int(reads.bytes.Load())
			if n < len(want) || chunkBytes > 1 && n > 5*len(want) {
				t.Errorf("Read(max_bytes %d) read %d bytes to serve %d, want 1 to 5 times as many",
					chunkBytes, n, len(want))
			}
		}

		reads.corrupt.Store(true)
		got, err := topic.readInChunks(16 << 10)
		if len(got) > 0 || err == nil || !strings.Contains(err.Error(), "checksum mismatch") {
			t.Errorf("Read(a pack that became corrupt) = %d bytes, %v, want only a checksum mismatch", len(got), err)
		}
	})
}
