package backup

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

// segmentFiles returns the names of the segment files of a topic, in offset order.
func (m *inMemoryBackupLocation) segmentFiles(topic uint64) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m.cloneFiles())), func(name string) bool {
		return !strings.HasPrefix(name, topicDir(topic)+"/")
	})
}

func missingFiles(t *testing.T, p Place) []error {
	t.Helper()
	r, err := Open(t.Context(), p)
	if err != nil {
		t.Fatal(err)
	}

	problems, err := r.MissingFiles(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return problems
}

func TestRepairCopiesLostSegmentAgain(t *testing.T) {
	for name, c := range map[string]struct {
		keep, deleteBefore int
		damage             func([]byte) []byte
	}{
		"missing":                {keep: 5},
		"truncated":              {keep: 5, damage: func(b []byte) []byte { return b[:len(b)-1] }},
		"without restore points": {},
		"partly deleted before":  {keep: 5, deleteBefore: 3},
	} {
		t.Run(name, func(t *testing.T) {
			r, p := newFixture(t), newInMemoryBackupLocation()
			r.cluster.CreateTopic("a", 1)
			r.appendBatches("a", 0, 5, 5)
			if c.deleteBefore > 0 {
				r.mustBackUpIncrementally(p, 1)
				r.cluster.DeleteRecords("a", 0, int64(c.deleteBefore))
				r.mustBackUpIncrementally(p, 1)
			}
			r.mustBackUpIncrementally(p, c.keep)
			r.appendBatches("a", 0, 5)
			r.mustBackUpIncrementally(p, c.keep)

			lost := p.segmentFiles(1)[0]
			if c.damage == nil {
				delete(p.files, lost)
			} else {
				p.files[lost] = c.damage(p.files[lost])
			}
			wantError(t, errors.Join(missingFiles(t, p)...), ErrDamaged, lost)

			notes := strings.Join(r.mustBackUpIncrementally(p, c.keep).Notes, "\n")
			if !strings.Contains(notes, "copied again: a/0 offsets") {
				t.Errorf("Backup() notes = %q, want one about the copied records", notes)
			}

			mustVerifyLocation(t, p)
			to := newFixture(t)
			to.restoreFrom(p, time.Time{})
			if got, want := len(to.storedRecords("a", 0)), 15-c.deleteBefore; got != want {
				t.Errorf("Restore() stored %d records, want %d", got, want)
			}
		})
	}
}

// If the cluster lacks some records of a lost file, runs fail, but add complete restore points. They
// succeed again once the damaged points have been dropped.
func TestRepairImpossibleStillAddsPoint(t *testing.T) {
	for want, lose := range map[string]func(*fixture){
		"3:c=1":             func(r *fixture) { r.cluster.DeleteRecords("c", 0, 3) },
		"2:b=1 3:c=1":       func(r *fixture) { r.cluster.DeleteRecords("c", 0, 2) },
		"1:a=2 2:b=1 3:c=1": (*fixture).compact,
	} {
		t.Run(want, func(t *testing.T) {
			r, p := newCompactedTopicFixture(t), newInMemoryBackupLocation()
			r.appendKeyedRecords("a=1 a=2", "b=1")
			r.backupWithRestorePoints(p, 2)
			r.appendKeyedRecords("c=1")
			lose(r)
			lost := p.segmentFiles(1)[0]
			delete(p.files, lost)

			res, err := r.tryBackupWithRestorePoints(p, 2)
			wantError(t, err, ErrDamaged, lost, "c/0 offsets 0 to 2", "complete restore point", "--keep")
			if res == nil || len(res.Points) != 2 || len(missingFiles(t, p)) != 1 {
				t.Fatalf("Backup() = %+v, want 2 restore points and a file that is still missing", res)
			}

			to := newFixture(t)
			to.restoreFrom(p, time.Time{})
			to.wantKeyedRecords("c", want)

			r.backupWithRestorePoints(p, 2)
			mustVerifyLocation(t, p)
		})
	}
}

func TestRepairKeepsRecordsThatOnlyBackupHas(t *testing.T) {
	r, p := newFixture(t), newInMemoryBackupLocation()
	r.cluster.CreateTopic("a", 1)
	for range 2 {
		r.appendBatches("a", 0, 5)
		r.mustBackUpIncrementally(p, 0)
	}
	r.cluster.DeleteRecords("a", 0, 7)
	delete(p.files, p.segmentFiles(1)[1])

	res, err := Backup(r.ctx(), r.client, Options{Place: p, Incremental: true})
	wantError(t, err, ErrDamaged, "a/0 offsets 5 to 9", "--skip-damaged")
	if got := res.Latest.Topics[0].Partitions[0]; got.Start != 0 {
		t.Errorf("Backup() stored %+v, want it to keep the offsets from 0", got)
	}
}

// After a disaster recovery, other records can have the offsets of the lost ones.
func TestRepairRejectsRecordsAfterRecovery(t *testing.T) {
	r, other, p := newCompactedTopicFixture(t), newCompactedTopicFixture(t), newInMemoryBackupLocation()
	r.appendKeyedRecords("a=1")
	r.backupWithRestorePoints(p, 2)
	delete(p.files, p.segmentFiles(1)[0])

	other.appendKeyedRecords("a=2")
	other.reportLoss()
	_, err := other.tryBackupWithRestorePoints(p, 2)
	if err == nil || len(missingFiles(t, p)) != 1 {
		t.Errorf("Backup() = %v, want an error and a file that is still missing", err)
	}
}

// staleListingLocation lists only the manifest, as if the other files were newer than the listing.
type staleListingLocation struct{ Place }

func (staleListingLocation) List(context.Context) ([]File, error) {
	return []File{{Name: manifestName}}, nil
}

func TestStaleListingIsNoDamage(t *testing.T) {
	r, p := newIndexedBackup(t, 2)
	if notes := r.backupWithRestorePoints(staleListingLocation{p}, 3).Notes; len(notes) > 0 {
		t.Errorf("Backup() notes = %q, want none", notes)
	}
}

func TestLostIndexNamesWayForward(t *testing.T) {
	r, p := newIndexedBackup(t, 2)
	delete(p.files, mustVerifyLocation(t, p).index.File)
	_, err := r.tryBackupWithRestorePoints(p, 3)
	wantError(t, err, ErrDamaged, "put that file back, or start a new backup")
}

// swapLocation replaces the conditional write of the manifest.
type swapLocation struct {
	*inMemoryBackupLocation
	swap func(write func()) error
}

func (l swapLocation) Swap(_ context.Context, name string, _, content []byte) error {
	return l.swap(func() { l.files[name] = bytes.Clone(content) })
}

func TestLateManifestFindsItsFiles(t *testing.T) {
	for name, isAfterNextRun := range map[string]bool{"before the next run": false, "after the next run": true} {
		t.Run(name, func(t *testing.T) {
			r, p := newIndexedBackup(t, 2)
			r.appendBatches("a", 0, 1)

			var arrive func()
			_, err := r.tryBackupWithRestorePoints(swapLocation{p, func(write func()) error {
				arrive = write
				return context.Canceled
			}}, 2)
			wantError(t, err, context.Canceled, "it is not known whether")

			if isAfterNextRun { // only an object store without conditional writes allows that
				r.backupWithRestorePoints(p, 2)
			}
			arrive()
			if got := mustVerifyLocation(t, p).Latest().Topics[0].Records(); got != 3 {
				t.Errorf("the backup has %d records, want 3", got)
			}
		})
	}
}

func TestLostSwapResponseIsSuccess(t *testing.T) {
	r, p := newIndexedBackup(t, 1)
	for _, isContinued := range []bool{false, true} {
		r.backupWithRestorePoints(swapLocation{p, func(write func()) error {
			write()
			if isContinued {
				r.backupWithRestorePoints(p, 9)
			}
			return ErrChanged // from the repeated request
		}}, 9)
	}

	if got := len(mustVerifyLocation(t, p).Points); got != 4 {
		t.Errorf("the backup has %d restore points, want 4", got)
	}
}

func TestLateSegmentDoesNotBlockLocation(t *testing.T) {
	r, p := newFixtureWithRecords(t), newInMemoryBackupLocation()
	p.failWhen = func(op, name string) bool { return op == "put" && segmentPathPattern.MatchString(name) }
	_, err := r.tryBackupWithRestorePoints(p, 3)
	wantError(t, err, errObjectStoreDown, "except for the marker file")

	p.failWhen = nil
	p.files[segmentName(1, 0, 0, "0123abcd")] = []byte("arrived after the cleanup")
	r.backupWithRestorePoints(p, 3)
}

// uploadsLocation has incomplete uploads.
type uploadsLocation struct {
	Place
	uploads []File
}

func (l *uploadsLocation) AbortUploads(_ context.Context, isAbandoned func(File) bool) error {
	l.uploads = slices.DeleteFunc(l.uploads, isAbandoned)
	return nil
}

func TestBackupAbortsOnlyItsOldUploads(t *testing.T) {
	old, segment := time.Now().Add(-unusedFileGracePeriod), segmentName(1, 0, 0, "0123abcd")
	kept := []File{{Name: segment, Modified: time.Now()}, {Name: "other/" + segment, Modified: old}}
	p := &uploadsLocation{newInMemoryBackupLocation(), append([]File{{Name: segment, Modified: old}}, kept...)}

	newFixtureWithRecords(t).backupWithRestorePoints(p, 3)
	if !slices.Equal(p.uploads, kept) {
		t.Errorf("Backup() left the uploads %v, want %v", p.uploads, kept)
	}
}
