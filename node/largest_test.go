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

// largest appends the largest record and the largest batch that a node takes, and knows what is to be read.
type largest struct {
	*away
	producer *client.Producer
	record   int                 // bytes that one may have
	stored   [][sha256.Size]byte // of the values, by offset
}

func (l *largest) newProducer() *client.Producer {
	l.t.Helper()
	p, err := l.client.NewProducer(l.ctx, "t", client.ProducerConfig{BufferBytes: 4 * appendBytesMax})
	must(l.t, err)
	return p
}

// batchOf returns a batch of the largest size that a node takes, and more: records of less than half of it each.
func (l *largest) batchOf(more int) (batch []byte, values [][]byte) {
	l.t.Helper()
	rest := appendBytesMax + more
	for i := 0; rest > 0; i++ {
		bytes := min(3<<20, rest)
		rest -= bytes
		values = append(values, value(len(l.stored)+i, bytes))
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
	values[0] = values[0][len(encode())-appendBytesMax-more:] // what encoding adds
	if batch = encode(); len(batch) != appendBytesMax+more {
		l.t.Fatalf("a batch of %d bytes, not %d", len(batch), appendBytesMax+more)
	}
	return batch, values
}

// recordOf returns a value of the largest size, and more.
func (l *largest) recordOf(more int) []byte {
	return value(len(l.stored), l.record)[:l.record+more]
}

// append appends one of each, and nothing that is one byte larger.
func (l *largest) append() {
	l.t.Helper()
	batch, values := l.batchOf(0)
	ticket, err := l.producer.AppendBatch(l.ctx, 0, batch)
	must(l.t, err)
	l.wantStored(ticket, values...)
	v := l.recordOf(0)
	ticket, err = l.producer.Append(l.ctx, 0, client.Record{Value: v})
	must(l.t, err)
	l.wantStored(ticket, v)
}

func (l *largest) wantStored(ticket client.Ticket, values ...[]byte) {
	l.t.Helper()
	at, err := ticket.Wait(l.ctx)
	if err != nil || at != int64(len(l.stored)) {
		l.t.Fatalf("stored at offset %d, want %d: %v", at, len(l.stored), err)
	}
	for _, v := range values {
		l.stored = append(l.stored, sha256.Sum256(v))
	}
}

func (l *largest) wantRefused() {
	l.t.Helper()
	p := l.newProducer()
	if _, err := p.Append(l.ctx, 0, client.Record{Value: l.recordOf(1)}); !errors.Is(err, client.RecordTooLarge) {
		l.t.Errorf("a record that is one byte too large: %v", err)
	}
	batch, _ := l.batchOf(1)
	_, err := p.AppendBatch(l.ctx, 0, batch)
	must(l.t, err)
	if err := p.Close(l.ctx); !errors.Is(err, client.BatchTooLarge) {
		l.t.Errorf("a batch that is one byte too large: %v", err)
	}
}

// wantRead reads a topic, whose first record was so many offsets later in the first one, and returns where it starts.
func (l *largest) wantRead(topic string, shift int64) int64 {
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
		if at := rec.Offset + shift; rec.Offset != next || sha256.Sum256(rec.Value) != l.stored[at] {
			l.t.Fatalf("%s: offset %d, which follows %d, is not what was appended at %d", topic, rec.Offset, next-1, at)
		}
		next++
	}
	if next+shift != int64(len(l.stored)) {
		l.t.Fatalf("%s ends at offset %d, want %d", topic, next+shift, len(l.stored))
	}
	start, _ := r.Bounds()
	must(l.t, r.Close())
	return start
}

// lag stops node 3, appends until the others have discarded what it needs, and starts it again.
func (l *largest) lag(g raftcore.GroupID) {
	l.t.Helper()
	last := l.status(3, g).Last
	l.stop(3)
	for range 3 {
		l.append()
	}
	testkit.Eventually(l.t, "both others have discarded what node 3 needs", func() bool {
		return l.status(1, g).FirstIndex > last+1 && l.status(2, g).FirstIndex > last+1
	})
	l.wantBack(g)
	if l.Nodes[3].counters.actors.SnapshotsInstalled.Load() == 0 {
		l.t.Fatal("node 3 is back without a snapshot")
	}
}

// Limits that do not fit each other show only here: an entry that one of them lets in and a later one does not would keep
// its partition from ever going on.
func TestTheLargestRecordAndBatchPassEveryLimitOnTheirWay(t *testing.T) {
	testkit.Long(t, "replicates hundreds of MiB")
	for name, most := range map[string]int{"by default": 0, "as large as can be configured": recordBytesMaxLimit} {
		t.Run(name, func(t *testing.T) {
			l := &largest{record: cmp.Or(most, recordBytesMaxDefault)}
			l.away = newAway(t, func(a *away) { a.change = func(c *Config) { c.RecordBytesMax = most } })
			_, ready, err := l.client.CreateTopicWith(l.ctx, "t", 1, 3, client.Retention{Bytes: 2 * appendBytesMax})
			if err != nil || !ready {
				t.Fatalf("ready %v, %v", ready, err)
			}
			g := l.group("t")
			l.producer = l.newProducer()
			l.append()
			testkit.Eventually(l.t, "node 3 has both as they were appended", func() bool { return l.alike(g) })
			l.wantRefused()
			l.lag(g)
			must(t, l.producer.Close(l.ctx))
			for id := range l.Configs {
				l.stop(id)
				l.start(id)
				must(t, l.Nodes[id].Ready(l.ctx))
			}
			l.wantRead("t", 0)
			l.wantRead("again", l.restored(l.ctx, "t", "again"))
		})
	}
}

// restored backs a topic up and restores it under another name, and returns by how much its offsets are smaller there.
func (l *largest) restored(ctx context.Context, topic, as string) int64 {
	l.t.Helper()
	dir := filepath.Join(l.t.TempDir(), "backup")
	_, err := backup.Backup(ctx, l.client, backup.Options{Dir: dir, Topics: []string{topic}})
	must(l.t, err)
	topics, err := backup.Restore(ctx, l.client, backup.RestoreOptions{Dir: dir, As: as, Renumber: true})
	must(l.t, err)
	if len(topics) != 1 || len(topics[0].Renumbered) != 1 {
		l.t.Fatalf("restored %+v", topics)
	}
	return topics[0].Renumbered[0].By
}
