package objectstore

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// The mirror's local retention is a day, so only a filling disk causes uploads.
func TestMirrorLargerThanDisksIsPromoted(t *testing.T) {
	total, diskBytes := testkit.QuickOrLong(3000, 150_000), testkit.QuickOrLong(0, 500_000_000)
	store := newObjectStore(t)
	old := startTieredCluster(store, 0, secretKey)
	old.mustRunMrctl(old.cluster, "topic", "create", "events", "--partitions", fmt.Sprint(tieredPartitions))
	old.produce(old.newKafkaClient(), 0, total)

	r := startTieredCluster(store, diskBytes, secretKey, quickOffloadFlags...)
	dir := t.TempDir()
	source, log := filepath.Join(dir, "source.properties"), filepath.Join(dir, "copier.log")
	testkit.Must(t, os.WriteFile(source, []byte("bootstrap.servers="+strings.Join(old.brokers, ",")), 0o600))
	copier, err := localcluster.StartProcess(r.mrctlCommand(r.cluster, "mirror", "run", "--source", source), log)
	testkit.Must(t, err)
	defer func() { testkit.Must(t, copier.Stop()) }()

	r.waitUntil("the topic is tiered", func() error {
		_, _, err := r.runMrctl(r.cluster, "topic", "alter", "events", "--local-retention", "1d")
		return err
	})

	// The copy pauses whenever the disks are full, until the next objects are verified.
	for copied := 0; copied < total; {
		before := copied
		r.waitUntil("the copy advances", func() error {
			if copied = r.storedRecords(); copied == before {
				report, _, err := r.runMrctl(r.cluster, "cluster", "health")
				return fmt.Errorf("it has %d records; health ended with %v: %s", copied, err, report)
			}
			return nil
		})
	}

	r.mustRunMrctl(r.cluster, "mirror", "promote", "--source", source, "--all", "--quiet", "2s")
	t.Logf("%d of %d records are in the bucket", r.remoteRecords(), total)

	r.produce(r.newKafkaClient(), total, total+tieredPartitions)
	c := &recordChecker{T: t}
	c.checkOutput(r.cluster.MrctlCommand(r.ctx, "consume", "events", "--from", "earliest"))
	if c.count != total+tieredPartitions {
		t.Errorf("read %d records, want %d", c.count, total+tieredPartitions)
	}
}

func (r *tieredFixture) storedRecords() (count int) {
	var topic struct {
		Partitions []struct {
			HighWatermark int `json:"high_watermark"`
		}
	}
	testkit.Must(r, json.Unmarshal([]byte(r.mustRunMrctl(r.cluster, "topic", "describe", "events", "-o=json")), &topic))
	for _, p := range topic.Partitions {
		count += p.HighWatermark
	}
	return count
}
