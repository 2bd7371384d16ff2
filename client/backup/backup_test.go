package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/internal/objstore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestBackupCopiesBatchesUnchanged(t *testing.T) {
	r := newFixtureWithRecords(t)
	dir := newBackupDir(t)
	res := r.mustBackUp(dir)
	m := mustVerify(t, dir)
	if len(m.Topics) != 2 || m.Topics[0].Records() != 353 || m.Topics[1].Records() != 15 ||
		res.Added[1].Records != 353 || res.Added[1].Bytes != m.Topics[0].Bytes() {
		t.Fatalf("Backup() stored topics %+v and added %+v, want 2 topics with 353 and 15 records, "+
			"and all of topic 1 reported as added", m.Topics, res.Added)
	}

	reader, err := r.client.NewReader(r.ctx(), "a", client.ReadConfig{LogTimes: true})
	r.must(err)
	defer reader.Close()

	var want []byte
	for {
		b, err := reader.NextBatch(r.ctx())
		if errors.Is(err, io.EOF) {
			break
		}
		r.must(err)
		want = append(want, b...)
	}

	got, err := os.ReadFile(filepath.Join(dir, "topic-1/00000-00000000000000000000.batches"))
	r.must(err)
	if !bytes.Equal(got, want) {
		t.Errorf("segment file (%d bytes) differs from the partition's batches (%d bytes), want identical bytes",
			len(got), len(want))
	}

	for name, mode := range map[string]os.FileMode{
		"":           os.ModeDir | 0o700,
		"topic-1":    os.ModeDir | 0o700,
		manifestName: 0o600,
	} {
		if st, err := os.Stat(filepath.Join(dir, name)); err != nil || st.Mode() != mode {
			t.Errorf("Stat(%q) = %v, %v, want mode %v", name, st, err, mode)
		}
	}
}

func TestBackupCopiesSelectedTopics(t *testing.T) {
	r := newFixtureWithRecords(t)
	dir := newBackupDir(t)
	r.mustBackUp(dir, "b", "b")
	if m := mustVerify(t, dir); len(m.Topics) != 1 || m.Topics[0].Name != "b" || m.Topics[0].ID != 2 {
		t.Errorf("Backup(topics b, b) stored %+v, want only topic b with ID 2", m.Topics)
	}

	_, err := Backup(r.ctx(), r.client, Options{Dir: dir + "2", Topics: []string{"b", "c"}})
	if err == nil || !strings.Contains(err.Error(), "topic c does not exist in the cluster") {
		t.Errorf("Backup(missing topic) = %v, want a \"topic c does not exist\" error", err)
	}
	wantNotExist(t, dir+"2")
}

func TestBackupSurvivesReadFaults(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixtureWithRecords(t)
		calls, broken := 0, 0
		r.cluster.SetFault(func(c clienttest.Call) clienttest.Fault {
			calls++
			if c.Read && calls%3 == 0 && broken < 20 {
				broken++
				return []clienttest.Fault{clienttest.BreakBefore, clienttest.NoLeader}[broken%2]
			}
			return clienttest.None
		})

		dir := newBackupDir(t)
		r.mustBackUp(dir)
		if broken == 0 {
			t.Fatal("no read fault was injected during Backup, want at least one")
		}

		mustVerify(t, dir)
		to := newFixture(t)
		to.mustRestore(dir)
		to.wantSameRecords("a", 0, r, "a")
		to.wantSameRecords("b", 0, r, "b")
	})
}

func TestBackupRejectsNonEmptyDir(t *testing.T) {
	r := newFixtureWithRecords(t)
	for name, prepare := range map[string]func(dir string){
		"found a backup made at": func(dir string) { r.mustBackUp(dir) },
		"contains no complete backup": func(dir string) {
			r.must(os.WriteFile(filepath.Join(dir, "letter"), nil, 0o600))
		},
		"is corrupt": func(dir string) {
			r.must(os.WriteFile(filepath.Join(dir, manifestName), nil, 0o600))
		},
	} {
		dir := t.TempDir()
		prepare(dir)
		before := readAllFiles(t, dir)
		_, err := Backup(r.ctx(), r.client, Options{Dir: dir})
		wantError(t, err, ErrNotEmpty, name)
		if !reflect.DeepEqual(before, readAllFiles(t, dir)) {
			t.Errorf("%s: the rejected Backup modified the directory, want it unchanged", name)
		}
	}

	_, err := Backup(r.ctx(), r.client, Options{Dir: filepath.Join(t.TempDir(), "no", "backup")})
	wantError(t, err, os.ErrNotExist)
}

// Backup treats a directory as empty if it holds only file system entries such as lost+found. Such
// entries exist if the directory is the root of a file system.
func TestBackupAcceptsAndKeepsEmptyDir(t *testing.T) {
	r := newFixtureWithRecords(t)
	dir := t.TempDir()
	for _, name := range objstore.SpecialEntries {
		r.must(os.Mkdir(filepath.Join(dir, name), 0o700))
	}

	r.mustBackUp(dir)
	mustVerify(t, dir)
	dir = t.TempDir()
	_, err := Backup(r.ctx(), r.client, Options{Dir: dir, Topics: []string{"c"}})
	if err == nil || len(readAllFiles(t, dir)) != 0 {
		t.Errorf("Backup(missing topic) = %v and left files %v, want an error and no files", err, readAllFiles(t, dir))
	}
	if _, err := os.Stat(dir); err != nil {
		t.Error(err)
	}
}

func TestBackupLocksDir(t *testing.T) {
	r := newFixtureWithRecords(t)
	dir := newBackupDir(t)
	f, _, err := openBackupDestination(r.ctx(), Folder(dir), false, &Progress{})
	r.must(err)
	_, err = r.backupIncremental(dir)
	wantError(t, err, errDirLocked)
	r.must(errors.Join(f.removeCreatedFiles(r.ctx(), func(string) bool { return true }), f.unlock(false)))
	_, err = r.backupIncremental(dir)
	r.must(err)
	mustVerify(t, dir)
}

func TestBackupCleansUpWhenInterrupted(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixtureWithRecords(t)
		dir := newBackupDir(t)
		ctx, cancel := context.WithCancelCause(r.ctx())
		why := errors.New("interrupt signal received")
		reads := 0
		r.cluster.SetFault(func(c clienttest.Call) clienttest.Fault {
			if c.Read {
				reads++
				if reads == 4 {
					cancel(why)
				}
			}
			return clienttest.None
		})

		_, err := Backup(ctx, r.client, Options{Dir: dir, Timeout: 10 * time.Second})
		wantError(t, err, why, dir+" is unchanged")
		wantNotExist(t, dir)
	})
}

func TestBackupFailsOnWrongCluster(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixtureWithRecords(t)
		dir := newBackupDir(t)
		reading := make(chan struct{})
		begun := sync.OnceFunc(func() { close(reading) })
		r.cluster.SetFault(func(clienttest.Call) clienttest.Fault {
			begun()
			return clienttest.NoLeader
		})
		go func() {
			<-reading
			r.cluster.SetID("another")
		}()

		_, err := Backup(r.ctx(), r.client, Options{Dir: dir})
		wantError(t, err, client.WrongCluster, "another")
		wantNotExist(t, dir)
	})
}

func TestBackupTimesOutWithoutLeader(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixtureWithRecords(t)
		dir := newBackupDir(t)
		r.cluster.SetFault(func(c clienttest.Call) clienttest.Fault { return clienttest.NoLeader })
		_, err := Backup(r.ctx(), r.client, Options{Dir: dir, Timeout: 50 * time.Millisecond})
		if !errors.Is(err, client.NoLeader) && !errors.Is(err, ErrStalled) {
			t.Errorf("Backup() without a leader = %v, want NoLeader or ErrStalled", err)
		}
		wantNotExist(t, dir)
	})
}

func TestStallWatchdogIgnoresSlowDisk(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		var p Progress
		ctx, stop := p.startWatchdog(t.Context(), time.Millisecond)
		defer stop()

		<-ctx.Done()
		wantError(t, context.Cause(ctx), ErrStalled)

		slow, stopSlow := p.startWatchdog(t.Context(), time.Millisecond)
		err := p.trackDiskIO(func() error {
			again, stop := (&Progress{}).startWatchdog(t.Context(), 20*time.Millisecond)
			defer stop()
			// Simulate slow disk I/O. The second watchdog serves only as a timer: it fires after 20
			// times the timeout of the first.
			<-again.Done()
			return slow.Err()
		})

		stopSlow()
		if err != nil {
			t.Errorf("trackDiskIO(slow I/O) = %v, want nil because the watchdog ignores disk time", err)
		}
	})
}

// deleteRecordsDuringRead creates a partition with 1 MiB batches, and simulates retention that
// deletes records faster than a reader reads them. The read stream breaks after one batch, and the
// next batch is deleted before the reader reconnects. The parameter times is how often that
// happens.
func deleteRecordsDuringRead(r *fixture, times int) {
	r.cluster.CreateTopic("a", 1)
	p, err := r.client.NewProducer(r.ctx(), "a", client.ProducerConfig{BatchBytes: 1})
	r.must(err)
	const batches = 16
	for range batches {
		_, err := p.Append(r.ctx(), 0, client.Record{Value: make([]byte, 1<<20)})
		r.must(err)
	}

	r.must(p.Close(r.ctx()))
	var gone sync.WaitGroup
	var truncated atomic.Bool
	r.Cleanup(gone.Wait)

	chunks, pending := 0, false
	r.cluster.SetFault(func(c clienttest.Call) clienttest.Fault {
		chunks++
		switch {
		case pending && !truncated.Load():
			return clienttest.NoLeader
		case pending:
			// The records are deleted, so let the reader reconnect and find its next offset gone.
			chunks, pending = 0, false
		case chunks == 3 && times > 0:
			// The stream has sent one batch. Break it and delete records.
			times, chunks = times-1, 0
			pending = true
			truncated.Store(false)
			gone.Go(func() {
				r.cluster.Truncate("a", 0)
				r.cluster.Truncate("a", 0)
				truncated.Store(true)
			})
			return clienttest.BreakBefore
		}
		return clienttest.None
	})
}

func TestBackupRetriesIfRetentionDeletesRecords(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t)
		deleteRecordsDuringRead(r, 2)
		dir := newBackupDir(t)
		r.mustBackUp(dir)

		m := mustVerify(t, dir)
		if p := m.Topics[0].Partitions[0]; p.Start != 4 || p.End != 16 || len(p.Segments) != 1 {
			t.Errorf("partition backed up during retention = %+v, want offsets [4, 16) in 1 segment", p)
		}
		if n := len(readAllFiles(t, dir)); n != 3 { // the manifest, the index and the segment
			t.Errorf("backup has %d files, want 3 with none left from failed attempts", n)
		}
	})
}

func TestBackupFailsIfRetentionOutrunsCopy(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t)
		deleteRecordsDuringRead(r, copyTriesMax)
		dir := newBackupDir(t)
		_, err := Backup(r.ctx(), r.client, Options{Dir: dir, Timeout: 10 * time.Second})
		wantError(t, err, ErrRetired, "a/0", "all 5 attempts")
		wantNotExist(t, dir)
	})
}

func TestBackupOmitsDeletedRecords(t *testing.T) {
	r := newFixture(t)
	r.cluster.CreateTopic("a", 1)
	r.appendBatches("a", 0, 5, 3)
	r.cluster.DeleteRecords("a", 0, 2)

	dir := newBackupDir(t)
	r.mustBackUp(dir)
	if p := mustVerify(t, dir).Topics[0].Partitions[0]; p.Start != 2 || p.End != 8 {
		t.Errorf("partition backed up after DeleteRecords = %+v, want offsets [2, 8)", p)
	}

	r.appendBatches("a", 0, 1)
	_, err := r.backupIncremental(dir)
	r.must(err)
	if m := mustVerify(t, dir); m.Topics[0].Records() != 7 {
		t.Errorf("backup has %d records after an incremental run, want 7", m.Topics[0].Records())
	}
}

func TestBackupExplainsNonEmptyLocation(t *testing.T) {
	r := newFixture(t)
	for file, want := range map[string]string{
		"photo.jpg":              `the unrelated file "photo.jpg"`,
		"prod/manifest.json":     `its subdirectory "prod"`,
		segmentName(1, 0, 0, ""): "backup files without their manifest.json",
	} {
		p := newInMemoryBackupLocation()
		p.files[file] = nil
		for _, o := range []Options{{Place: p}, {Place: p, Incremental: true}, {Place: p, Keep: 3}} {
			_, err := Backup(r.ctx(), r.client, o)
			wantError(t, err, ErrNotEmpty, want)
		}
	}
}
