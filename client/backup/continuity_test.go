package backup

import (
	"testing"

	"github.com/multiraftd/multiraftd/client"
)

func TestBackupComparesLastRecordAfterRecovery(t *testing.T) {
	const undone, copiedAt, later = 0, 1, 2
	clusterWith := func(recordCounts ...int) *fixture {
		r := newFixture(t)
		r.cluster.CreateTopic("a", 1)
		r.appendBatches("a", 0, recordCounts...)
		return r
	}

	source, dir := clusterWith(3), newBackupDir(t)
	source.mustBackUp(dir)
	topic := &mustVerify(t, dir).Topics[0]
	topic.Partitions[0].Recovery = copiedAt
	check := func(r *fixture, current uint64) error {
		run := &backupRun{client: r.client, destination: &backupDestination{Place: Folder(dir)}}
		job := partitionCopyJob{backupRun: run, topic: topic}
		return job.checkLastRecordKept(r.ctx(), &topic.Partitions[0], current)
	}

	source.appendBatches("a", 0, 4)
	source.must(check(source, later))
	source.must(check(source, undone))
	wantError(t, check(clusterWith(1, 1, 5), later), client.ErrLogRewound, "offset 2")

	source.cluster.Truncate("a", 0)
	source.must(check(source, later))
	wantError(t, check(source, undone), client.ErrLogRewound)
}
