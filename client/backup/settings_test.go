package backup

import (
	"crypto/rand"
	"maps"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/schemacopy"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// createTopicWithConfigs creates a topic with the given topic configs.
func (r *fixture) createTopicWithConfigs(name string, settings map[string]string) {
	r.Helper()
	var id [client.RequestIDBytes]byte
	_, err := rand.Read(id[:])
	r.must(err)
	_, _, err = r.client.CreateTopicOf(r.ctx(), id, client.NewTopic{
		Name:       name,
		Partitions: 1,
		Replicas:   3,
		Settings:   settings,
	})
	r.must(err)
}

func (r *fixture) topicConfigsOf(name string) map[string]string {
	r.Helper()
	desc, err := r.client.Describe(r.ctx(), name, false)
	r.must(err)
	set := map[string]string{}
	for _, s := range desc.GetSettings() {
		set[s.GetName()] = s.GetValue()
	}
	return set
}

func TestRestoreKeepsTopicConfigs(t *testing.T) {
	from := newFixture(t)
	to := newFixture(t)
	want := map[string]string{"min.insync.replicas": "2", "segment.ms": "1000", "cleanup.policy": "delete"}
	from.createTopicWithConfigs("a", want)
	from.appendBatches("a", 0, 5)

	dir := newBackupDir(t)
	from.mustBackUp(dir)

	to.mustRestore(dir)
	if got := to.topicConfigsOf("a"); !maps.Equal(got, want) {
		t.Errorf("restored topic configs = %v, want %v", got, want)
	}

	// With one replica the cluster would reject min.insync.replicas=2, so Restore drops it.
	_, err := Restore(to.ctx(), to.client, RestoreOptions{Dir: dir, As: "b", Replicas: 1, Timeout: 10 * time.Second})
	to.must(err)
	delete(want, "min.insync.replicas")
	if got := to.topicConfigsOf("b"); !maps.Equal(got, want) {
		t.Errorf("topic configs restored with 1 replica = %v, want %v", got, want)
	}
}

// A cluster below version 11 would omit parts of a backup, or ignore parts of a restore.
func TestOldClusterVersionIsRefused(t *testing.T) {
	from, to := newFixtureWithRecords(t), newFixture(t)
	dir := newBackupDir(t)
	from.mustBackUp(dir)

	from.cluster.SetVersion(10)
	_, err := Backup(from.ctx(), from.client, Options{Dir: dir, Incremental: true})
	wantError(t, err, client.UpgradeIncomplete, "has version 10", "is unchanged")

	to.cluster.SetVersion(10)
	_, err = Restore(to.ctx(), to.client, RestoreOptions{Dir: dir})
	wantError(t, err, client.UpgradeIncomplete, "has version 10")
	if topics := to.cluster.Topics(); len(topics) > 0 {
		t.Errorf("the refused restore created topics %v, want none", topics)
	}
}

func TestBackupContinuesFormatVersion1(t *testing.T) {
	from, to := newFixtureWithRecords(t), newFixture(t)
	dir := newBackupDir(t)
	from.mustBackUp(dir)
	convertToSingleFile(t, Folder(dir))
	if m := mustVerify(t, dir); m.Version != 1 {
		t.Fatalf("converted backup has format version %d, want 1", m.Version)
	}

	from.appendBatches("a", 0, 5)
	from.mustBackUpIncrementally(Folder(dir), 0)
	if m := mustVerify(t, dir); m.Version != latestFormatVersion {
		t.Errorf("continued backup has format version %d, want %d", m.Version, latestFormatVersion)
	}

	to.mustRestore(dir)
	to.wantSameRecords("a", 0, from, "a")
}

func TestCompressedBatchesRoundTrip(t *testing.T) {
	from := newFixture(t)
	from.cluster.CreateTopic("a", 1)
	from.appendBatches("a", 0, 3)
	p, err := from.client.NewProducer(from.ctx(), "a", client.ProducerConfig{
		Compression: client.Zstd,
		BatchBytes:  4000,
	})
	from.must(err)
	for _, r := range variedRecords(1000, 0) {
		_, err := p.Append(from.ctx(), 0, r)
		from.must(err)
	}

	from.must(p.Close(from.ctx()))
	packed := from.cluster.Compressed("a", 0)
	from.cluster.DeleteRecords("a", 0, 1) // moves the log start offset into the first batch
	dir := newBackupDir(t)
	from.mustBackUp(dir)

	if m := mustVerify(t, dir); !m.Topics[0].Partitions[0].Compressed || packed == 0 {
		t.Errorf(
			"backup of %d compressed batches has manifest %+v, want at least 1 batch and Compressed set",
			packed, m)
	}

	to := newFixture(t)

	// Restore twice; the second restore appends nothing and compares the existing records with
	// the backup.
	for range 2 {
		_, err := Restore(to.ctx(), to.client, RestoreOptions{Dir: dir, Renumber: true, Timeout: 10 * time.Second})
		to.must(err)
	}

	got := to.storedRecords("a", 0)
	want := from.storedRecords("a", 0)[1:]
	if len(got) != len(want) {
		t.Fatalf("restored a/0 has %d records, want %d", len(got), len(want))
	}

	for i := range got {
		if !sameRecord(&got[i], &want[i]) {
			t.Fatalf("restored record = %+v, want %+v", got[i], want[i])
		}
	}

	if to.cluster.Compressed("a", 0) == 0 {
		t.Error("Restore() stored no compressed batch, want some")
	}
}

func TestMeasureBatchDecompresses(t *testing.T) {
	b, err := recordbatch.Encode(nil, recordbatch.None, []recordbatch.Record{{Value: make([]byte, 100_000)}})
	if err == nil {
		b, err = recordbatch.Compress(b, recordbatch.Gzip)
	}
	if err != nil || len(b) > 1000 {
		t.Fatalf("Compress(batch of 100000 zero bytes) = %d bytes, %v, want at most 1000", len(b), err)
	}
	if n, err := measureBatch(b, new(schemacopy.Scanner)); n <= 100_000 || err != nil {
		t.Errorf("measureBatch(compressed batch) = %+v, %v, want more than 100000 bytes", n, err)
	}
}
