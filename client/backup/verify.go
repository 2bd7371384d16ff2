package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/multiraftd/multiraftd/client/schemacopy"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// reportedProblemsMax limits how many defects of a backup are reported.
const reportedProblemsMax = 100

// openedBackup is a backup that has been opened for reading. Its restore points may be unread.
type openedBackup struct {
	backupLocation Place
	manifest       *Manifest
	progress       *Progress
	remote         *remoteSource // nil unless the segments are objects of tiered storage
	salvager       *salvager     // nil unless damaged segments are skipped
	// isProtectionUnknown means that the source does not say whether its cluster enforced ACLs.
	isProtectionUnknown bool
}

func openBackup(ctx context.Context, p Place, progress *Progress) (*openedBackup, error) {
	if progress == nil {
		progress = &Progress{}
	}

	m, err := readManifest(ctx, p)
	if err != nil {
		return nil, err
	}
	if err := m.loadIndex(ctx, p); err != nil {
		return nil, fmt.Errorf("backup: %s: %w", p, err)
	}
	return &openedBackup{backupLocation: p, manifest: m, progress: progress}, nil
}

// Verify reads the whole backup in dir and checks that every segment file exists, matches its
// checksum and contains the offsets listed in the manifest. It needs no cluster. progress may be
// nil.
//
// problems describes up to 100 defects, each of which wraps [ErrDamaged]. err is non-nil if the
// backup could not be checked, for example because the manifest is missing or invalid. m holds all
// restore points except those that problems reports. [Reader.Verify] needs less memory.
func Verify(ctx context.Context, dir string, progress *Progress) (m *Manifest, problems []error, err error) {
	return VerifyIn(ctx, Folder(dir), progress)
}

// VerifyIn is like [Verify], but reads from any [Place].
func VerifyIn(ctx context.Context, p Place, progress *Progress) (m *Manifest, problems []error, err error) {
	a, err := openBackup(ctx, p, progress)
	if err != nil {
		return nil, nil, err
	}

	problems, err = a.verifyAll(ctx, func(i int) error { return a.manifest.loadPoint(ctx, p, i) })
	a.manifest.dropUnreadPoints()
	return a.manifest, problems, err
}

// verifyAll checks all files of the backup. It calls readPoint with the index of each restore point.
func (a *openedBackup) verifyAll(ctx context.Context, readPoint func(i int) error) (problems []error, err error) {
	_, err = readHistory(ctx, a.backupLocation, a.manifest)
	if errors.Is(err, ErrDamaged) {
		problems = append(problems, err)
	} else if err != nil {
		return nil, err
	}

	for i := range a.manifest.Points {
		if err := readPoint(i); errors.Is(err, ErrDamaged) {
			problems = append(problems, err)
		} else if err != nil {
			return nil, err
		}
	}

	topics, err := a.manifest.selectTopics(nil)
	if err != nil {
		return nil, err
	}

	s, err := a.verifyTopics(ctx, topics)
	if err != nil {
		return nil, err
	}

	problems = append(problems, s.problems...)
	return problems[:min(len(problems), reportedProblemsMax)], nil
}

// verifyResult is the result of reading and checking a backup's segments.
type verifyResult struct {
	problems                 []error
	largestBatchByTopic      map[uint64]int
	recordSummaryByPartition map[*Partition]partitionRecordSummary
	schemasByTopic           map[uint64]*schemacopy.Scanner
}

// partitionRecordSummary summarizes the records that verification found in one partition's segment
// files, counting only those within the partition's offset range.
type partitionRecordSummary struct {
	recordCount  int64
	endOffset    int64 // offset after the last record, or the start offset if there is none
	largestBatch int   // bytes, before or after decompression
	// firstTimedEpoch is the leader epoch field of the first batch that has an append time, or 0.
	firstTimedEpoch int32
}

// verifyTopics reads and checks all segments of the given topics.
func (a *openedBackup) verifyTopics(ctx context.Context, topics []*Topic) (verifyResult, error) {
	s := verifyResult{
		largestBatchByTopic:      map[uint64]int{},
		recordSummaryByPartition: map[*Partition]partitionRecordSummary{},
		schemasByTopic:           map[uint64]*schemacopy.Scanner{},
	}
	var todo []*partitionReader
	var total int64

	for _, t := range topics {
		s.schemasByTopic[t.ID] = new(schemacopy.Scanner)
		for i := range t.Partitions {
			for _, p := range t.Partitions[i].allCopies() {
				todo = append(todo, a.newPartitionReader(t, p))
				total = total + p.Bytes()
			}
		}
	}

	a.progress.startPhase("checking", total, len(todo))
	var mu sync.Mutex
	err := async.Try(ctx, concurrentPartitionsMax, len(todo), func(ctx context.Context, i int) error {
		src := todo[i]
		var schemas schemacopy.Scanner
		found, problems, err := a.verifyPartition(ctx, src, &schemas)
		mu.Lock()
		defer mu.Unlock()

		s.largestBatchByTopic[src.topic.ID] = max(s.largestBatchByTopic[src.topic.ID], found.largestBatch)
		s.recordSummaryByPartition[src.partition] = found
		s.schemasByTopic[src.topic.ID].Join(&schemas)
		s.problems = append(s.problems, problems[:min(len(problems), reportedProblemsMax-len(s.problems))]...)
		a.progress.markPartitionDone()
		return err
	})
	return s, err
}

// verifyPartition reads and checks one partition. After a corrupt segment it continues with the
// next one.
func (a *openedBackup) verifyPartition(
	ctx context.Context, src *partitionReader, schemas *schemacopy.Scanner,
) (found partitionRecordSummary, problems []error, err error) {
	for {
		if ctx.Err() != nil {
			return found, problems, errors.Join(context.Cause(ctx), src.close())
		}

		b, info, err := src.nextBatch(ctx)
		switch {
		case errors.Is(err, io.EOF):
			found.endOffset = src.nextOffset
			return found, problems, nil
		case errors.Is(err, ErrDamaged):
			problems = append(problems, err)
			if err := src.close(); err != nil {
				return found, problems, err
			}
			continue
		case err != nil:
			return found, problems, errors.Join(err, src.close())
		}

		size, err := measureBatch(b, schemas)
		if err != nil {
			problems = append(problems,
				corruptBackupError(src.latestSegment().File, "invalid batch at offset %d: %v", info.BaseOffset, err))
		}

		found.recordCount = found.recordCount + int64(info.Count)
		found.largestBatch = max(found.largestBatch, size)
		if _, ok := leaderAppendTime(info); ok && found.firstTimedEpoch == 0 {
			found.firstTimedEpoch = info.LeaderEpoch
		}
		a.progress.addRecordsAndBytes(int64(info.Count), 0)
	}
}

// measureBatch returns the size of a batch before or after decompression, whichever is larger. It
// fails if the batch is malformed. It also passes the records to schemas.
func measureBatch(b []byte, schemas *schemacopy.Scanner) (int, error) {
	info, err := recordbatch.ParseStoredHeader(b)
	plain := b
	if err == nil && info.Compression != 0 {
		plain, err = recordbatch.InflateLarge(b)
	}
	if err != nil {
		return 0, err
	}

	records, err := recordbatch.Decode(plain)
	if err == nil && records[len(records)-1].Offset != info.EndOffset()-1 {
		return 0, fmt.Errorf("%w: the batch's last offset has no record", recordbatch.ErrMalformed)
	}

	for i := range records {
		schemas.Add(records[i].Key, records[i].Value, records[i].Headers)
	}
	return max(len(b), len(plain)), err
}
