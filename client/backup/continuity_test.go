package backup

import (
	"context"
	"errors"
	"testing"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/lineage"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// Recovery numbers of the cluster. The fake cluster's read responses have none.
const recoveryUndone, recoveryAtBackup, recoveryLater = 0, 1, 2

// newCopyJob returns a job for the first topic of the backup in dir.
func (r *fixture) newCopyJob(dir string) *partitionCopyJob {
	run := &backupRun{client: r.client, destination: &backupDestination{Place: Folder(dir)}}
	return &partitionCopyJob{backupRun: run, topic: &mustVerify(r.T, dir).Topics[0]}
}

// checkLastRecordOf compares the first partition of the backup in dir with the cluster.
func (r *fixture) checkLastRecordOf(dir string, current uint64, logStart int64) error {
	job := r.newCopyJob(dir)
	part := &job.topic.Partitions[0]
	job.logStartOffset, part.Recovery = logStart, recoveryAtBackup
	return job.checkLastRecordKept(r.ctx(), part, current)
}

// reportLoss makes the cluster describe every Raft group with the given losses, and report a later recovery.
func (r *fixture) reportLoss(losses ...*multiraftv1.LostRange) {
	r.reportLossAndEdit(func(any) {}, losses...)
}

// reportLossAndEdit is like reportLoss, and also lets edit change the other responses.
func (r *fixture) reportLossAndEdit(edit func(resp any), losses ...*multiraftv1.LostRange) {
	r.openNewClient(withReportedLosses(edit, losses))
}

func withReportedLosses(edit func(resp any), losses []*multiraftv1.LostRange) grpc.DialOption {
	return grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, resp any,
		conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if group, ok := resp.(*multiraftv1.DescribeGroupResponse); ok {
			group.Lost = losses
			return nil
		}

		err := invoke(ctx, method, req, resp, conn, opts...)
		if status, ok := resp.(*multiraftv1.ClusterStatusResponse); ok {
			status.Recovery = recoveryLater
		}
		edit(resp)
		return err
	})
}

// rewindingStream restarts a read from before the later recovery at an offset, as a real node does.
type rewindingStream struct {
	grpc.ClientStream
	offset int64
}

func (s rewindingStream) SendMsg(m any) error {
	req, ok := m.(*multiraftv1.ReadRequest)
	if ok && req.Recovery != nil && req.GetRecovery() < recoveryLater && req.GetOffset() > s.offset {
		req.From = &multiraftv1.ReadRequest_Offset{Offset: s.offset}
	}
	return s.ClientStream.SendMsg(m)
}

// reportTruncation makes the cluster behave as if the later recovery had truncated every partition at offset.
func (r *fixture) reportTruncation(offset int64) {
	losses := []*multiraftv1.LostRange{{Recovery: recoveryLater, SureOffset: offset, EndOffset: offset}}
	r.openNewClient(withReportedLosses(func(any) {}, losses), grpc.WithChainStreamInterceptor(func(
		ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer,
		opts ...grpc.CallOption) (grpc.ClientStream, error) {
		stream, err := open(ctx, desc, conn, method, opts...)
		return rewindingStream{stream, offset}, err
	}))
}

func TestBackupComparesLastRecordAfterRecovery(t *testing.T) {
	source, dir := newCompactedTopicFixture(t), newBackupDir(t)
	for _, segment := range []string{"a=1", "b=1"} {
		source.appendKeyedRecords(segment)
		source.mustBackUpIncrementally(Folder(dir), 0)
	}

	for _, tc := range []struct {
		records string
		current uint64
		want    error
	}{
		{"a=1 b=1 c=1", recoveryLater, nil},
		{"a=1 b=1 c=1", recoveryUndone, nil},
		{"a=1 x=1 c=1", recoveryLater, client.ErrLogRewound},
		{"x=1 b=1 b=2", recoveryLater, client.ErrLogRewound},
		{"a=1 b=1 b=2", recoveryLater, nil},
		{"a=1 b=1 b=2 a=2", recoveryLater, nil},
		{"a=1 b=1 b c=1", recoveryLater, nil},
		{"a=1 b=1 b", recoveryLater, nil},
		{"a=1 x=1 x=2", recoveryLater, client.ErrLogRewound},
		{"x=1 x=2 x=3", recoveryLater, client.ErrLogRewound},
		{"a=1 b=1 b=2", recoveryUndone, client.ErrLogRewound},
	} {
		r := newCompactedTopicFixture(t)
		r.appendKeyedRecords(tc.records)
		r.compactAndExpireTombstones()
		r.reportLoss(&multiraftv1.LostRange{Recovery: recoveryAtBackup})
		if err := r.checkLastRecordOf(dir, tc.current, 0); !errors.Is(err, tc.want) {
			t.Errorf("records %q after recovery %d: got %v, want %v", tc.records, tc.current, err, tc.want)
		}
	}
}

func TestBackupAllowsRetentionAfterRecovery(t *testing.T) {
	r, dir := newCompactedTopicFixture(t), newBackupDir(t)
	r.appendKeyedRecords("a=1", "b=1")
	r.mustBackUpIncrementally(Folder(dir), 0)
	r.reportLoss(&multiraftv1.LostRange{Recovery: recoveryAtBackup})

	r.cluster.Truncate("c", 0)
	r.must(r.checkLastRecordOf(dir, recoveryUndone, 1))
	r.cluster.Truncate("c", 0)
	r.must(r.checkLastRecordOf(dir, recoveryLater, 2))
	wantError(t, r.checkLastRecordOf(dir, recoveryUndone, 2), client.ErrLogRewound)
}

func TestBackupTellsEmptiedPartitionFromRetention(t *testing.T) {
	r, dir := newCompactedTopicFixture(t), newBackupDir(t)
	r.appendKeyedRecords("a=1", "b=1")
	r.mustBackUpIncrementally(Folder(dir), 0)

	earlier := &multiraftv1.LostRange{Recovery: recoveryAtBackup}
	r.reportLoss(earlier, &multiraftv1.LostRange{Recovery: recoveryLater, SureOffset: 0, EndOffset: 2})
	wantError(t, r.checkLastRecordOf(dir, recoveryLater, 2), client.ErrLogRewound)

	r.reportLoss(earlier, &multiraftv1.LostRange{Recovery: recoveryLater, SureOffset: 2, EndOffset: 2})
	r.must(r.checkLastRecordOf(dir, recoveryLater, 2))

	r.reportLoss() // the earlier recovery was undone
	wantError(t, r.checkLastRecordOf(dir, recoveryLater, 2), client.ErrLogRewound)
}

func TestBackupRefusesIfCompactionMayHideUndo(t *testing.T) {
	r, dir := newCompactedTopicFixture(t), newBackupDir(t)
	r.appendKeyedRecords("a=1 b=1")
	r.mustBackUpIncrementally(Folder(dir), 0)
	r.appendKeyedRecords("b=2")
	r.compactAndExpireTombstones()

	r.reportLoss(&multiraftv1.LostRange{Recovery: recoveryLater, SureOffset: 3, EndOffset: 3})
	wantError(t, r.checkLastRecordOf(dir, recoveryLater, 0), client.ErrLogRewound)

	// No undo can affect a backup from before the first recovery.
	job := r.newCopyJob(dir)
	r.must(job.checkLastRecordKept(r.ctx(), &job.topic.Partitions[0], recoveryLater))

	// Another partition shows that the recovery was not undone.
	job.topic.Partitions[0].Recovery, job.backupRun.knownRecoveries = recoveryAtBackup, []uint64{recoveryAtBackup}
	r.must(job.checkLastRecordKept(r.ctx(), &job.topic.Partitions[0], recoveryLater))
}

func TestComparisonAfterRecoveryCountsAsProgress(t *testing.T) {
	r, dir := newCompactedTopicFixture(t), newBackupDir(t)
	r.appendKeyedRecords("a=1 b=1")
	r.mustBackUpIncrementally(Folder(dir), 0)
	r.appendKeyedRecords("c=1 d=1 e=1 b=2")
	r.compactAndExpireTombstones()
	r.reportLoss()

	job, progress := r.newCopyJob(dir), new(Progress)
	r.must(job.checkLastRecordKept(progress.attachToContext(r.ctx()), &job.topic.Partitions[0], recoveryLater))
	if got := progress.progressEventCount.Load(); got < 4 {
		t.Errorf("%d progress events, want one for each of the 4 records before the new value of b", got)
	}
}

func TestBackupRefusesIfRecoveryMayHaveLostTopic(t *testing.T) {
	r, dir := newFixtureWithRecords(t), newBackupDir(t)
	backUp := func(topics ...string) error {
		_, err := Backup(r.ctx(), r.client, Options{Dir: dir, Keep: 1, NoUsers: true, Topics: topics})
		return err
	}

	r.must(backUp())
	r.reportLoss()
	r.must(backUp())

	r.cluster.DeleteTopic("b")
	wantError(t, backUp(), ErrShorter, "backup of b")
	r.must(backUp("a"))

	r.cluster.CreateTopic("b", 1)
	wantError(t, backUp("b"), ErrShorter, "backup of b")
}

func TestBackupAllowsDeletionLongAfterRecovery(t *testing.T) {
	r, dir := newCompactedTopicFixture(t), newBackupDir(t)
	r.appendKeyedRecords("a=1")
	r.mustBackUpIncrementally(Folder(dir), 1)

	r.reportLoss()
	run := &backupRun{
		client: r.client, progress: new(Progress), oldManifest: mustVerify(t, dir), hasRestorePoints: true,
		recoveryAtStart: recoveryLater,
	}

	part := &run.oldManifest.Topics[0].Partitions[0]
	part.Recovery = recoveryLater
	r.must(run.checkNoTopicLost(r.ctx(), nil))
	part.Recovery = recoveryLater + 1 // undone
	wantError(t, run.checkNoTopicLost(r.ctx(), nil), ErrShorter)
}

func TestBackupFailsIfRecoveryRemovesTopicDuringRun(t *testing.T) {
	for _, isListed := range []bool{false, true} {
		r, dir := newFixtureWithRecords(t), newBackupDir(t)
		r.mustBackUpIncrementally(Folder(dir), 1)

		isRecovered := false
		r.reportLossAndEdit(func(resp any) {
			status, isStatus := resp.(*multiraftv1.ClusterStatusResponse)
			_, isList := resp.(*multiraftv1.ListTopicsResponse)
			if isRecovered {
				return
			}

			if isStatus {
				status.Recovery = 0
			}
			if isListed && isList || !isListed && isStatus {
				isRecovered = true
				r.cluster.DeleteTopic("b")
			}
		})

		_, err := Backup(r.ctx(), r.client, Options{Dir: dir, Keep: 1, NoUsers: true})
		wantError(t, err, errRecoveredDuringBackup)
	}
}

func TestBackupTellsLostTailFromRetention(t *testing.T) {
	r, dir := newCompactedTopicFixture(t), newBackupDir(t)
	r.appendKeyedRecords("a=1")
	r.mustBackUpIncrementally(Folder(dir), 0)
	r.appendKeyedRecords("b=1", "c=1")
	r.cluster.Truncate("c", 0)
	r.cluster.Truncate("c", 0)

	for _, tc := range []struct {
		truncatedAt int64
		keep        int
		want        error
	}{
		{0, 0, ErrShorter},
		{0, 2, ErrShorter},
		{1, 0, ErrRetired},
		{1, 2, nil},
	} {
		r.reportTruncation(tc.truncatedAt)
		_, err := Backup(r.ctx(), r.client, Options{Dir: dir, Incremental: true, Keep: tc.keep, NoUsers: true})
		if !errors.Is(err, tc.want) {
			t.Errorf("Backup(Keep: %d) after a truncation at %d = %v, want %v", tc.keep, tc.truncatedAt, err, tc.want)
		}
	}
}

func TestBackupRefusesLostPartition(t *testing.T) {
	r, dir := newFixture(t), newBackupDir(t)
	_, _, err := r.client.CreateTopicOf(r.ctx(), [client.RequestIDBytes]byte{1}, client.NewTopic{
		Name: "c", Partitions: 2, Replicas: 3, Settings: map[string]string{"cleanup.policy": "compact"},
	})
	r.must(err)
	r.must(r.cluster.Append("c", 1, r.encodeKeyedRecords("a=1")))
	r.mustBackUpIncrementally(Folder(dir), 0)
	r.must(r.cluster.Append("c", 1, r.encodeKeyedRecords("a=2")))
	r.must(r.cluster.Compact("c", 1, false))

	var recovery uint64 // at the time of the backup
	check := func(skippedIDs uint64, logStart int64, losses []*multiraftv1.LostRange) error {
		r.reportLossAndEdit(func(resp any) {
			if topic, ok := resp.(*multiraftv1.DescribeResponse); ok {
				topic.Partitions[0].GroupId += skippedIDs
			}
		}, losses...)

		job := r.newCopyJob(dir)
		job.logStartOffset, job.topic.Partitions[1].Recovery = logStart, recovery
		job.backupRun.knownRecoveries = []uint64{recoveryAtBackup, recoveryLater}
		return job.checkLastRecordKept(r.ctx(), &job.topic.Partitions[1], recoveryLater)
	}

	// Compaction or retention has removed the backed-up record, so only the Raft group's ID shows the loss.
	for _, logStart := range []int64{0, 1} {
		for _, losses := range [][]*multiraftv1.LostRange{nil, {{Recovery: recoveryLater, SureOffset: 1}}} {
			r.must(check(0, logStart, losses))
			wantError(t, check(lineage.IDsSkippedByRecovery, logStart, losses), client.ErrLogRewound)
		}
	}

	// A partition that was created between an earlier recovery and the backup is intact.
	recovery = recoveryAtBackup
	r.must(check(lineage.IDsSkippedByRecovery, 0, nil))
	wantError(t, check(2*lineage.IDsSkippedByRecovery, 0, nil), client.ErrLogRewound)

	r.reportLossAndEdit(func(resp any) {
		if list, ok := resp.(*multiraftv1.ListTopicsResponse); ok {
			list.Topics[0].Partitions = 1
		}
	})
	_, err = Backup(r.ctx(), r.client, Options{Dir: dir, Keep: 1, NoUsers: true})
	wantError(t, err, ErrShorter, "keep this backup")
}
