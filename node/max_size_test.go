package node

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"path/filepath"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// maxRecordSizeFixture appends records and batches of the maximum size, and tracks the expected
// contents.
type maxRecordSizeFixture struct {
	*proxiedCluster
	producer       *client.Producer
	recordBytesMax int
	valueHashes    [][sha256.Size]byte // hashes of the record values, by offset
}

func (l *maxRecordSizeFixture) newProducer() *client.Producer {
	l.t.Helper()
	p, err := l.client.NewProducer(l.ctx, "t", client.ProducerConfig{BufferBytes: 4 * appendBytesMax})
	must(l.t, err)
	return p
}

// maxSizeBatch returns a batch whose size is the maximum batch size plus extraBytes, and the values
// of its records. Each record is smaller than half of the batch.
func (l *maxRecordSizeFixture) maxSizeBatch(extraBytes int) (batch []byte, values [][]byte) {
	l.t.Helper()
	rest := appendBytesMax + extraBytes
	for i := 0; rest > 0; i++ {
		bytes := min(3<<20, rest)
		rest -= bytes
		values = append(values, recordValue(len(l.valueHashes)+i, bytes))
	}

	encode := func() []byte {
		var records []client.Record
		for _, v := range values {
			records = append(records, client.Record{Value: v, TimestampMillis: 1})
		}
		b, err := recordbatch.Encode(nil, recordbatch.None, records)
		must(l.t, err)
		return b
	}

	// Shorten the first value by the encoding overhead, so that the batch has the exact size.
	values[0] = values[0][len(encode())-appendBytesMax-extraBytes:]
	batch = encode()
	if len(batch) != appendBytesMax+extraBytes {
		l.t.Fatalf("encoded batch has %d bytes, want %d", len(batch), appendBytesMax+extraBytes)
	}
	return batch, values
}

// maxSizeRecord returns a record value whose size is the maximum record size plus extraBytes.
func (l *maxRecordSizeFixture) maxSizeRecord(extraBytes int) []byte {
	return recordValue(len(l.valueHashes), l.recordBytesMax)[:l.recordBytesMax+extraBytes]
}

// appendMaxSizeBatchAndRecord appends one batch and one record of the maximum size.
func (l *maxRecordSizeFixture) appendMaxSizeBatchAndRecord() {
	l.t.Helper()
	batch, values := l.maxSizeBatch(0)
	ticket, err := l.producer.AppendBatch(l.ctx, 0, batch)
	must(l.t, err)
	l.assertAckAtNextOffset(ticket, values...)

	v := l.maxSizeRecord(0)
	ticket, err = l.producer.Append(l.ctx, 0, client.Record{Value: v})
	must(l.t, err)
	l.assertAckAtNextOffset(ticket, v)
}

func (l *maxRecordSizeFixture) assertAckAtNextOffset(ticket client.Ticket, values ...[]byte) {
	l.t.Helper()
	at, err := ticket.Wait(l.ctx)
	if err != nil || at != int64(len(l.valueHashes)) {
		l.t.Fatalf("Ticket.Wait() = offset %d, %v, want offset %d", at, err, len(l.valueHashes))
	}
	for _, v := range values {
		l.valueHashes = append(l.valueHashes, sha256.Sum256(v))
	}
}

func (l *maxRecordSizeFixture) assertOversizedAppendsFail() {
	l.t.Helper()
	p := l.newProducer()
	if _, err := p.Append(l.ctx, 0, client.Record{Value: l.maxSizeRecord(1)}); !errors.Is(err, client.RecordTooLarge) {
		l.t.Errorf("Append(record 1 byte over the limit) = %v, want RecordTooLarge", err)
	}

	batch, _ := l.maxSizeBatch(1)
	_, err := p.AppendBatch(l.ctx, 0, batch)
	must(l.t, err)
	if err := p.Close(l.ctx); !errors.Is(err, client.BatchTooLarge) {
		l.t.Errorf("Close() after a batch 1 byte over the limit = %v, want BatchTooLarge", err)
	}
}

// assertRecordsReadable checks that a topic holds the appended records, and returns its log start
// offset. For a restored topic, offsetShift is the original offset minus the restored offset.
func (l *maxRecordSizeFixture) assertRecordsReadable(topic string, offsetShift int64) int64 {
	l.t.Helper()
	r, err := l.client.NewReader(l.ctx, topic, client.ReadConfig{})
	must(l.t, err)
	next := int64(-1)

	for {
		rec, err := r.Next(l.ctx)
		if errors.Is(err, io.EOF) {
			break
		}

		must(l.t, err)
		if next < 0 {
			next = rec.Offset
		}
		if at := rec.Offset + offsetShift; rec.Offset != next || sha256.Sum256(rec.Value) != l.valueHashes[at] {
			l.t.Fatalf("topic %s: read offset %d, want offset %d with the value appended at %d",
				topic, rec.Offset, next, at)
		}
		next++
	}

	if next+offsetShift != int64(len(l.valueHashes)) {
		l.t.Fatalf("%s ends at offset %d, want %d", topic, next+offsetShift, len(l.valueHashes))
	}

	start, _ := r.Bounds()
	must(l.t, r.Close())
	return start
}

// forceSnapshotCatchUp makes node 3 catch up from a snapshot. It stops the node, appends until the
// other nodes have truncated the entries that node 3 needs, and restarts it.
func (l *maxRecordSizeFixture) forceSnapshotCatchUp(g raftcore.GroupID) {
	l.t.Helper()
	last := l.replicaStatus(3, g).Last
	l.stopNode(3)
	for range 3 {
		l.appendMaxSizeBatchAndRecord()
	}

	testkit.Eventually(l.t, "nodes 1 and 2 have truncated the entries that node 3 needs", func() bool {
		return l.replicaStatus(1, g).FirstIndex > last+1 && l.replicaStatus(2, g).FirstIndex > last+1
	})
	l.restartNode3AndCatchUp(g)
	if l.Nodes[3].counters.actors.SnapshotsInstalled.Load() == 0 {
		l.t.Fatal("node 3 installed no snapshot while catching up, want at least 1")
	}
}

// The largest allowed record and batch must work end to end: produce, replicate, snapshot, read,
// back up and restore. An entry that passes one size limit but not a later one would block its
// partition permanently.
func TestMaxSizeRecordAndBatchEndToEnd(t *testing.T) {
	testkit.SkipUnlessLong(t, "replicates hundreds of MiB")
	for name, most := range map[string]int{
		"by default":                    0,
		"as large as can be configured": configurableRecordBytesMax,
	} {
		t.Run(name, func(t *testing.T) {
			testkit.WithFakeClock(t, func(t *testing.T) {
				l := &maxRecordSizeFixture{recordBytesMax: cmp.Or(most, recordBytesMaxDefault)}
				l.proxiedCluster = newProxiedCluster(t, func(a *proxiedCluster) {
					a.realDiskDir = t.TempDir()
					a.configureNode = func(c *Config) { c.RecordBytesMax = most }
				})

				_, ready, err := l.client.CreateTopicOf(l.ctx, client.NewRequestID(), client.NewTopic{
					Name: "t", Partitions: 1, Replicas: 3, Retention: client.Retention{Bytes: 2 * appendBytesMax},
				})
				if err != nil || !ready {
					t.Fatalf("CreateTopicOf() = ready %v, %v, want a ready topic", ready, err)
				}

				g := l.raftGroupOf("t")
				l.producer = l.newProducer()
				l.appendMaxSizeBatchAndRecord()
				testkit.Eventually(l.t, "node 3 has replicated the batch and the record", func() bool {
					return l.isNode3CaughtUp(g)
				})
				l.assertOversizedAppendsFail()
				l.forceSnapshotCatchUp(g)
				must(t, l.producer.Close(l.ctx))

				for id := range l.Configs {
					l.stopNode(id)
					l.startNodes(id)
					must(t, l.Nodes[id].Ready(l.ctx))
				}

				l.assertRecordsReadable("t", 0)
				l.assertRecordsReadable("again", l.backupAndRestore(l.ctx, "t", "again"))
			})
		})
	}
}

// backupAndRestore backs up a topic and restores it under another name, with renumbered offsets. It
// returns the difference between the original and the restored offsets.
func (l *maxRecordSizeFixture) backupAndRestore(ctx context.Context, topic, restoredName string) int64 {
	l.t.Helper()
	dir := filepath.Join(l.t.TempDir(), "backup")
	_, err := backup.Backup(ctx, l.client, backup.Options{Dir: dir, Topics: []string{topic}})
	must(l.t, err)

	topics, err := backup.Restore(ctx, l.client, backup.RestoreOptions{Dir: dir, As: restoredName, Renumber: true})
	must(l.t, err)
	if len(topics) != 1 || len(topics[0].Renumbered) != 1 {
		l.t.Fatalf("Restore() = %+v, want 1 topic with 1 renumbered partition", topics)
	}
	return topics[0].Renumbered[0].By
}
