package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/backup"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// compactedBackupFixture has helpers for tests that back up compacted topics. The helpers use one
// cluster, and only partition 0 of each topic.
type compactedBackupFixture struct {
	*testing.T
	ctx    context.Context
	client *client.Client
}

func TestBackupOfCompactedTopics(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := openClient(t, client.Config{Addrs: clientAddrs(startCluster(t, 3))})
		testkit.Step(t, "deleted key stays deleted", func(t *testing.T) {
			(&compactedBackupFixture{t, testkit.Context(t), c}).testRestoreOmitsDeletedKey()
		})
		testkit.Step(t, "backup of an earlier release", func(t *testing.T) {
			(&compactedBackupFixture{t, testkit.Context(t), c}).testRestoreFromEarlierRelease()
		})
	})
}

// testRestoreOmitsDeletedKey deletes a key between two backups and lets its tombstone expire. The
// restored topic must not contain the key.
func (f *compactedBackupFixture) testRestoreOmitsDeletedKey() {
	var id [client.RequestIDBytes]byte
	_, err := rand.Read(id[:])
	must(f, err)
	topicID, _, err := f.client.CreateTopicOf(f.ctx, id, client.NewTopic{Name: "table", Partitions: 1, Replicas: 3,
		Settings: map[string]string{
			"cleanup.policy":        "compact",
			"max.compaction.lag.ms": "1",
			"delete.retention.ms":   "0",
		}})
	must(f, err)
	f.appendBatch("a", "0", "deleted", "0", "b", "0", "c", "0")
	f.appendBatch("a", "1")
	f.awaitRecords("table", "1:deleted=0", "2:b=0", "3:c=0", "4:a=1")
	must(f, f.client.CommitOffsets(f.ctx, "g", &multiraftv1.OffsetToCommit{TopicId: topicID, Offset: 1}))

	runs := map[string]backup.Options{
		"incremental": {Dir: filepath.Join(f.TempDir(), "backup"), Topics: []string{"table"}, Incremental: true},
		"points":      {Dir: filepath.Join(f.TempDir(), "backup"), Topics: []string{"table"}, Keep: 2},
	}
	for _, o := range runs {
		_, err := backup.Backup(f.ctx, f.client, o)
		must(f, err)
	}

	f.appendBatch("d", "0", "deleted", "", "b", "1")
	want := []string{"3:c=0", "4:a=1", "5:d=0", "7:b=1"}
	f.awaitRecords("table", want...)
	for _, o := range runs {
		_, err := backup.Backup(f.ctx, f.client, o)
		must(f, err)
	}

	must(f, f.client.DeleteConsumerGroup(f.ctx, "g"))
	for name, o := range runs {
		_, err := backup.Restore(f.ctx, f.client, backup.RestoreOptions{Dir: o.Dir, As: name})
		must(f, err)
		f.wantTopic(name, true, want...)
		group, err := f.client.DescribeConsumerGroup(f.ctx, "g")
		must(f, err)
		if len(group.GetPositions()) != 1 || group.GetPositions()[0].GetCommitted() != 1 {
			f.Errorf("%s: restored consumer offsets = %v, want only the committed offset 1", name, group.GetPositions())
		}
		must(f, f.client.DeleteConsumerGroup(f.ctx, "g"))
	}
}

// testRestoreFromEarlierRelease restores a backup that an earlier release (cluster version 7) made.
// The backed-up topic has cleanup.policy=compact.
func (f *compactedBackupFixture) testRestoreFromEarlierRelease() {
	_, err := backup.Restore(f.ctx, f.client, backup.RestoreOptions{Dir: filepath.Join("testdata", "backup-version7")})
	must(f, err)
	f.wantTopic("changelog", false, "0:a=0", "1:a=1", "2:=keyless", "3:a=2")
}

// appendBatch appends one batch of alternating keys and values to the topic "table". An empty value
// stands for a tombstone.
func (f *compactedBackupFixture) appendBatch(keysAndValues ...string) {
	f.Helper()
	var records []client.Record
	for pair := range slices.Chunk(keysAndValues, 2) {
		records = append(records, client.Record{Key: []byte(pair[0]), Value: append([]byte(nil), pair[1]...)})
	}
	_, err := f.client.AppendOnce(f.ctx, "table", 0, records...)
	must(f, err)
}

// compareRecords returns an error unless a topic holds exactly the wanted records. Each is written
// as "offset:key=value".
func (f *compactedBackupFixture) compareRecords(topic string, want []string) error {
	r, err := f.client.NewReader(f.ctx, topic, client.ReadConfig{})
	if err != nil {
		return err
	}

	var got []string
	for record, err := range r.All(f.ctx) {
		if err != nil {
			return errors.Join(err, r.Close())
		}
		got = append(got, fmt.Sprintf("%d:%s=%s", record.Offset, record.Key, record.Value))
	}

	if !slices.Equal(got, want) {
		err = fmt.Errorf("topic %s holds %q, want %q", topic, got, want)
	}
	return errors.Join(err, r.Close())
}

func (f *compactedBackupFixture) awaitRecords(topic string, want ...string) {
	f.Helper()
	testkit.Eventually(f, "the topic is compacted", func() error { return f.compareRecords(topic, want) })
}

func (f *compactedBackupFixture) wantTopic(topic string, isCompacting bool, records ...string) {
	f.Helper()
	must(f, f.compareRecords(topic, records))
	topics, err := f.client.ListTopics(f.ctx)
	must(f, err)

	if !slices.ContainsFunc(topics, func(t *multiraftv1.TopicSummary) bool {
		return t.GetName() == topic && t.GetCompacting() == isCompacting
	}) {
		f.Errorf("ListTopics() = %v, want topic %s with compacting = %v", topics, topic, isCompacting)
	}
}
