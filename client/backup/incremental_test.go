package backup

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestIncrementalAddsOnlyNewRecords(t *testing.T) {
	r := newFixtureWithRecords(t)
	dir := newBackupDir(t)
	_, err := r.backupIncremental(dir) // creates the first backup, because none exists
	r.must(err)

	first := mustVerify(t, dir)
	old := readAllFiles(t, dir)
	r.appendBatches("a", 0, 4)
	r.appendBatches("a", 1, 2)
	r.cluster.CreateTopic("c", 1)
	r.appendBatches("c", 0, 9)
	r.cluster.Truncate("a", 0) // simulate retention; the backup must keep the deleted records

	res, err := r.backupIncremental(dir)
	r.must(err)
	if res.Added[1].Records != 6 || res.Added[2].Records != 0 || res.Added[3].Records != 9 || len(res.Notes) > 0 {
		t.Errorf("incremental Backup() = %+v, want 6, 0 and 9 records added to topics 1 to 3 and no notes", res)
	}

	m := mustVerify(t, dir)
	if m.ID != first.ID || len(m.Topics) != 3 || m.Topics[0].Partitions[0].Start != 0 ||
		m.Topics[0].Partitions[0].End != 317 {
		t.Errorf("manifest = %+v, want ID %v, 3 topics and offsets [0, 317) in a/0", m, first.ID)
	}

	now := readAllFiles(t, dir)
	for name, content := range old {
		if name != "/"+manifestName && now[name] != content {
			t.Errorf("incremental backup modified %s, want it unchanged", name)
		}
	}

	if len(now) != len(old)+4 { // three segments and an index
		t.Errorf("backup has %d files after an incremental run, want the previous %d plus 4", len(now), len(old))
	}

	to := newFixture(t)
	to.mustRestore(dir)
	to.wantSameRecords("a", 1, r, "a")
	to.wantSameRecords("c", 0, r, "c")
	if n := len(to.storedRecords("a", 0)); n != 317 {
		t.Errorf("restored a/0 has %d records, want 317", n)
	}
}

func TestIncrementalFailureKeepsOldBackup(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixtureWithRecords(t)
		dir := newBackupDir(t)
		r.mustBackUp(dir)
		before := readAllFiles(t, dir)
		r.appendBatches("a", 0, 4)
		r.appendBatches("a", 1, 4)

		reads := 0
		r.cluster.SetFault(func(c clienttest.Call) clienttest.Fault {
			if c.Read && c.Partition == 2 {
				reads++
				if reads == 1 {
					go r.cluster.DeleteTopic("a") // ends all reads of the topic
				}
				return clienttest.NoLeader
			}
			return clienttest.None
		})

		_, err := Backup(r.ctx(), r.client, Options{
			Dir:         dir,
			Incremental: true,
			Topics:      []string{"a", "b"},
			Timeout:     10 * time.Second,
		})

		wantError(t, err, client.UnknownTopic)
		if now := readAllFiles(t, dir); !reflect.DeepEqual(before, now) {
			t.Errorf("failed backup modified the directory (%d files before, %d after), want it unchanged",
				len(before), len(now))
		}
		mustVerify(t, dir)
	})
}

func TestBackupSkipsTopicsDeletedMidRun(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixtureWithRecords(t)
		dir := newBackupDir(t)
		r.mustBackUp(dir)
		want := readAllFiles(t, dir)
		r.appendBatches("a", 0, 4)
		r.cluster.CreateTopic("c", 4)
		r.appendBatches("c", 0, 1)
		r.appendBatches("c", 1, 1)

		deleting := false
		r.cluster.SetFault(func(c clienttest.Call) clienttest.Fault {
			// Delete topics a and c when the backup reaches partition 3, after it has copied other
			// partitions of both.
			if c.Read && c.Partition == 3 && !deleting {
				deleting = true
				go func() {
					r.cluster.DeleteTopic("a")
					r.cluster.DeleteTopic("c")
				}()
			}

			if c.Read && c.Partition >= 2 {
				return clienttest.NoLeader
			}
			return clienttest.None
		})

		res, err := r.backupIncremental(dir)
		r.must(err)
		if len(res.Added) != 1 || len(res.Notes) != 1 ||
			res.Notes[0] != "these topics were deleted during the backup and were skipped: a, c" {
			t.Errorf("Backup() = %+v, want 1 topic in Added and one note that the deleted topics a and c were skipped",
				res)
		}

		if m := mustVerify(t, dir); len(m.Topics) != 2 || m.Topics[0].Records() != 353 {
			t.Errorf("manifest topics = %+v, want 2, the first still with 353 records", m.Topics)
		}

		now := readAllFiles(t, dir)
		for name, content := range now { // the order does not matter
			if name == "/"+manifestName || strings.HasPrefix(name, "/"+indexPrefix) {
				want[name] = content
			}
		}
		if !reflect.DeepEqual(want, now) {
			t.Errorf("backup modified segment files (%d files before, %d after), want only a new manifest and index",
				len(want), len(now))
		}
		wantNotExist(t, filepath.Join(dir, topicDir(3)))
	})
}

func TestBackupNeverSkipsExistingTopic(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixtureWithRecords(t)
		dir := newBackupDir(t)
		r.cluster.SetFault(func(c clienttest.Call) clienttest.Fault {
			if c.Read && c.Partition == 2 {
				return clienttest.Behind
			}
			return clienttest.None
		})

		_, err := Backup(r.ctx(), r.client, Options{Dir: dir})
		wantError(t, err, client.UnknownTopic)
		wantNotExist(t, dir)
	})
}

func TestIncrementalOverwritesLeftoverFiles(t *testing.T) {
	r := newFixtureWithRecords(t)
	dir := newBackupDir(t)
	r.mustBackUp(dir)
	r.appendBatches("b", 0, 4)
	for _, name := range []string{segmentName(2, 0, 15, ""), partialManifestName} {
		r.must(os.WriteFile(filepath.Join(dir, name), []byte(strings.Repeat("x", 10000)), 0o600))
	}

	mustVerify(t, dir) // leftover files are not part of the backup
	_, err := r.backupIncremental(dir)
	r.must(err)
	if m := mustVerify(t, dir); m.Topics[1].Partitions[0].End != 19 {
		t.Errorf("topic b after the incremental backup = %+v, want end offset 19", m.Topics[1])
	}
	wantNotExist(t, filepath.Join(dir, partialManifestName))
}

func TestIncrementalRejectsIncompatibleBackup(t *testing.T) {
	for name, tt := range map[string]struct {
		change   func(r *fixture, dir string)
		want     error // nil if the error has no sentinel; the message must then start with wantText
		wantText string
	}{
		"another cluster": {func(r *fixture, _ string) {
			r.cluster.SetID("another")
			r.openNewClient()
		}, ErrOtherCluster, "this cluster's ID is another"},
		"records that are gone": {func(r *fixture, _ string) {
			r.appendBatches("b", 0, 1, 1)
			for range 4 {
				r.cluster.Truncate("b", 0)
			}
		}, ErrRetired, "b/0"},
		"re-created topic": {func(r *fixture, _ string) {
			r.cluster.DeleteTopic("b")
			r.cluster.CreateTopic("b", 1)
		}, nil,
			"backup: topic b was deleted and re-created since the last backup; start a new backup in another location"},
		"no backup": {func(r *fixture, dir string) { r.must(os.Remove(filepath.Join(dir, manifestName))) },
			ErrNoManifest, ""},
		"a damaged one": {func(r *fixture, dir string) { r.must(os.Truncate(filepath.Join(dir, manifestName), 100)) },
			ErrDamaged, manifestName},
	} {
		t.Run(name, func(t *testing.T) {
			r := newFixtureWithRecords(t)
			dir := newBackupDir(t)
			r.mustBackUp(dir)
			tt.change(r, dir)

			before := readAllFiles(t, dir)
			_, err := r.backupIncremental(dir)
			if tt.want != nil {
				wantError(t, err, tt.want, tt.wantText)
			} else if err == nil || !strings.HasPrefix(err.Error(), tt.wantText) {
				t.Errorf("incremental Backup() = %v, want an error that starts with %q", err, tt.wantText)
			}

			if err == nil || !reflect.DeepEqual(before, readAllFiles(t, dir)) {
				t.Errorf("incremental Backup() = %v, want an error and an unchanged directory", err)
			}
		})
	}
}

func TestIncrementalKeepsDeletedTopic(t *testing.T) {
	r := newFixtureWithRecords(t)
	dir := newBackupDir(t)
	r.mustBackUp(dir)
	r.cluster.DeleteTopic("a")

	res, err := r.backupIncremental(dir)
	r.must(err)
	if len(res.Notes) != 1 ||
		!strings.Contains(res.Notes[0], "were deleted from the cluster but remain in the backup: a") {
		t.Errorf("Backup() notes = %q, want one that the deleted topic a remains in the backup", res.Notes)
	}
	if m := mustVerify(t, dir); len(m.Topics) != 2 || m.Topics[0].Records() != 353 {
		t.Errorf("manifest topics = %+v, want 2, including the deleted topic with 353 records", m.Topics)
	}
}
