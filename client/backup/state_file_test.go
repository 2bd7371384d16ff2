package backup

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/decodetest"
)

func TestVerifyFindsCorruptPointFile(t *testing.T) {
	_, p := newIndexedBackup(t, 3)
	m := mustVerifyLocation(t, p)
	name := m.Points[1].file.File
	intact := p.files[name]
	edit := func(i int) []byte {
		b := slices.Clone(intact)
		b[i]++
		return b
	}

	const gzipTimeOffset = 4 // the CRC of gzip does not cover this field
	for want, content := range map[string][]byte{
		"is missing": nil, "bytes instead of": intact[1:], "does not match": edit(gzipTimeOffset),
		"gzip: invalid checksum": edit(len(intact) - 5),
	} {
		p.files[name] = content
		if content == nil {
			delete(p.files, name)
		}

		got, problems, err := VerifyIn(t.Context(), p, nil)
		if err != nil || len(problems) != 1 || len(got.Points) != 2 {
			t.Fatalf("VerifyIn() = %+v, %v, %v, want 2 points and 1 problem", got, problems, err)
		}
		wantError(t, problems[0], ErrDamaged, name, want)

		_, err = LoadFrom(t.Context(), p)
		wantError(t, err, ErrDamaged, name, want)
	}

	delete(p.files, m.index.File)
	_, err := Open(t.Context(), p)
	wantError(t, err, ErrDamaged, m.index.File)
	if IsNone(err) {
		t.Errorf("IsNone(%v) = true, want false", err)
	}
}

func TestCorruptOldPointDoesNotStopBackups(t *testing.T) {
	r, p := newIndexedBackup(t, 3)
	delete(p.files, mustVerifyLocation(t, p).Points[1].file.File)

	res, err := r.tryBackupWithRestorePoints(p, 3)
	wantError(t, err, ErrDamaged, "the file is missing", "complete restore point")
	if len(res.Points) != 3 || len(res.Manifest.Points) != 2 {
		t.Errorf("Backup() returned %d points, %d of them readable, want 3 and 2",
			len(res.Points), len(res.Manifest.Points))
	}

	r.backupWithRestorePoints(p, 3)
	mustVerifyLocation(t, p)
}

func TestCorruptLatestPointSparesEarlierOnes(t *testing.T) {
	_, p := newIndexedBackup(t, 3)
	delete(p.files, mustVerifyLocation(t, p).Points[2].file.File)

	to := newFixture(t)
	_, err := Restore(to.ctx(), to.client, RestoreOptions{Place: p})
	wantError(t, err, ErrDamaged)
	to.restoreFrom(p, baseTime.Add(time.Minute))
	if n := len(to.storedRecords("a", 0)); n != 1 {
		t.Errorf("Restore(until the first point) stored %d records, want 1", n)
	}
}

func TestBackupContinuesWithoutLatestPoints(t *testing.T) {
	for lost := 1; lost <= 2; lost++ {
		r, p := newIndexedBackup(t, 2)
		for _, point := range mustVerifyLocation(t, p).Points[2-lost:] {
			delete(p.files, point.file.File)
		}

		r.appendBatches("a", 0, 1)
		_, err := r.tryBackupWithRestorePoints(p, 2)
		wantError(t, err, ErrDamaged, "complete restore point")
		r.backupWithRestorePoints(p, 2)
		if got := mustVerifyLocation(t, p).Latest().Topics[0].Records(); got != 3 {
			t.Errorf("after the loss of %d points, the backup has %d records, want 3", lost, got)
		}
	}
}

// A record that was stored before the restore time can be in any later restore point.
func TestRestoreFindsLateRecordsInPointFiles(t *testing.T) {
	r, p := newIndexedBackup(t, 1)
	for _, minutes := range [][]float64{{}, {}, {10}, {20, 40}, {50}} {
		for _, minute := range minutes {
			r.setLeaderClock(minute)
			r.appendBatches("a", 0, 1)
		}
		r.backupWithRestorePoints(p, KeepAll)
	}
	rewriteWithIndex(t, p, spacePointsHourly)

	to := newFixture(t)
	to.restoreFrom(p, baseTime.Add(30*time.Minute))
	if n := len(to.storedRecords("a", 0)); n != 3 {
		t.Errorf("Restore(until minute 30) stored %d records, want 3", n)
	}
}

func TestPointFileIsValidated(t *testing.T) {
	_, p := newIndexedBackup(t, 1)
	rewriteWithIndex(t, p, func(m *Manifest) { m.Points[0].Topics[0].Partitions[0].Generation = 7 })
	_, err := LoadFrom(t.Context(), p)
	wantError(t, err, ErrDamaged, pointPrefix, "generation 7")
}

func TestReadErrorIsNotCorruption(t *testing.T) {
	var file bytes.Buffer
	_, err := compress(&file, (&state{topics: exampleManifest().Topics}).encode)
	testkit.Must(t, err)

	broken := io.MultiReader(io.LimitReader(&file, 100), iotest.ErrReader(errObjectStoreDown))
	err = decompress(t.Context(), "f", broken, new(state).decode)
	if !errors.Is(err, errObjectStoreDown) || errors.Is(err, ErrDamaged) {
		t.Errorf("decompress() = %v, want only the read error", err)
	}
}

func discard(r io.Reader) error {
	_, err := io.Copy(io.Discard, r)
	return err
}

func TestDecompressLimitsExpansion(t *testing.T) {
	zeros := func(w io.Writer) error {
		_, err := w.Write(make([]byte, 4<<20))
		return err
	}

	var file bytes.Buffer
	w := gzip.NewWriter(&file)
	testkit.Must(t, errors.Join(zeros(w), w.Close()))
	wantError(t, decompress(t.Context(), "f", &file, discard), ErrDamaged, "64 times")

	file.Reset()
	_, err := compress(&file, zeros)
	testkit.Must(t, err)
	testkit.Must(t, decompress(t.Context(), "f", iotest.OneByteReader(&file), discard))
}

func TestStateAcceptsDensestLine(t *testing.T) {
	var file bytes.Buffer
	access := &Access{Users: slices.Repeat([]User{{Name: "u"}}, 1000)}
	testkit.Must(t, (&state{access: access}).encode(&file))
	testkit.Must(t, new(state).decode(&file))

	err := new(state).decode(strings.NewReader(`{"topic":{"partitions":[` + strings.Repeat("{},", 99) + "{}]}}\n"))
	if err == nil {
		t.Error("decode(100 empty partitions) = nil, want an error")
	}
}

// A history that may exceed historyBytesMax is compressed, even if the manifest is small.
func TestLargeHistoryIsCompressed(t *testing.T) {
	m, p := exampleManifest(), newInMemoryBackupLocation()
	b := &backupRun{destination: &backupDestination{Place: p}}
	b.history.Holdback = &Holdback{Groups: []string{"g"}}

	c := offsetCheckpoint{Began: m.Began, UnselectedTopics: []uint64{1, 2, 3}}
	position := Position{Group: "g", Metadata: strings.Repeat("x", commitMetadataBytesMax)}
	for partition := range uint32(100) {
		c.addOffsets(topicPartition{1, partition}, slices.Repeat([]Position{position}, 51), nil)
	}
	b.history.Checkpoints = []offsetCheckpoint{c, c}

	_, err := b.storeManifest(t.Context(), m)
	testkit.Must(t, err)
	got, err := readHistory(t.Context(), p, m)
	if err != nil || !m.hasIndex() || !reflect.DeepEqual(got, &b.history) {
		t.Fatalf("readHistory() = %v in format version %d, want the stored history in 9", err, m.Version)
	}

	p.files[historyName(m)] = p.files[historyName(m)][:100]
	_, err = LoadHoldback(t.Context(), p, m)
	wantError(t, err, ErrDamaged, historyName(m))
}

// FuzzRootManifest checks that an accepted manifest.json names only an index file.
func FuzzRootManifest(f *testing.F) {
	m := exampleManifest()
	seed, err := (&backupDestination{Place: newInMemoryBackupLocation()}).storeIndex(f.Context(), m)
	testkit.Must(f, err)

	f.Add(seed)
	f.Add(bytes.Replace(seed, []byte(indexPrefix), []byte("../"+indexPrefix), 1))
	f.Fuzz(func(t *testing.T, b []byte) {
		var root rootManifest
		if json.Unmarshal(b, &root) == nil {
			if sealed, err := root.encode(); err == nil {
				b = sealed
			}
		}

		m, err := decodeManifest(b)
		if err == nil && m.hasIndex() && (path.Base(m.index.File) != m.index.File || !isBackupFile(m.index.File)) {
			t.Errorf("accepted manifest names the index %q, want a file of the backup", m.index.File)
		}
	})
}

// FuzzStateFiles checks that an accepted index and restore point can be used without a panic, and
// name only files inside the backup.
func FuzzStateFiles(f *testing.F) {
	for _, m := range []*Manifest{manifestWithRestorePoints(), manifestWithRecopiedPartition()} {
		_, err := (&backupDestination{Place: newInMemoryBackupLocation()}).storeIndex(f.Context(), m)
		testkit.Must(f, err)

		var index, point bytes.Buffer
		p := &m.Points[0]
		p.Topics[0].Queues = []Queue{exampleQueue("q")}
		testkit.Must(f, (&state{topics: m.Topics, points: []*pointFile{p.file}, unused: m.Unused}).encode(&index))
		testkit.Must(f, (&state{topics: p.Topics, access: p.Access}).encode(&point))
		f.Add(index.Bytes(), point.Bytes())
	}

	f.Fuzz(func(t *testing.T, indexLines, pointLines []byte) {
		m := exampleManifest()
		m.Version = indexFormatVersion

		decodetest.Bounded(t, len(indexLines)+len(pointLines), decodetest.PerByte, func() {
			var index, point state
			if index.decode(bytes.NewReader(indexLines)) != nil || m.setIndexState(&index) != nil {
				return
			}

			for name := range m.listedFiles() {
				if name != m.index.File && !isBackupFile(name) {
					t.Errorf("accepted index names the file %q, want a file of the backup", name)
				}
			}

			if point.decode(bytes.NewReader(pointLines)) != nil {
				return
			}
			if p := (&Point{Topics: point.topics, Access: point.access}); m.checkRestorePoint(p) == nil {
				checkManifestNames(t, m.At(p))
			}
		})
	})
}

// FuzzCompressedFile checks that any contents survive compression, and that no file expands beyond
// the limit.
func FuzzCompressedFile(f *testing.F) {
	var seed bytes.Buffer
	_, err := compress(&seed, (&state{topics: exampleManifest().Topics}).encode)
	testkit.Must(f, err)

	f.Add(seed.Bytes(), uint8(1))
	f.Add(make([]byte, 1000), uint8(200))
	f.Fuzz(func(t *testing.T, b []byte, repeats uint8) {
		var file, got bytes.Buffer
		keep := func(r io.Reader) error {
			got.Reset()
			_, err := got.ReadFrom(r)
			return err
		}

		err := decompress(t.Context(), "f", bytes.NewReader(b), keep)
		if err != nil && !errors.Is(err, ErrDamaged) || got.Len() > expansionMax*len(b) {
			t.Errorf("decompress(%d bytes) = %d bytes, %v, want ErrDamaged or a bounded size", len(b), got.Len(), err)
		}

		want := bytes.Repeat(b, int(repeats))
		_, err = compress(&file, func(w io.Writer) error {
			_, err := w.Write(want)
			return err
		})
		err = errors.Join(err, decompress(t.Context(), "f", &file, keep))
		if err != nil || !bytes.Equal(got.Bytes(), want) {
			t.Errorf("decompress(compress(%d bytes)) = %d bytes, %v, want the input", len(want), got.Len(), err)
		}
	})
}

func FuzzHistoryLines(f *testing.F) {
	f.Add([]byte(`{"held_back":{"partitions":[{"topic":"<t>"}]}}
{"checkpoint":{"unselected_topics":[1,2]}}
{"offsets":{"topic_id":1,"positions":[{"group":"g"}]}}
`))
	f.Fuzz(func(t *testing.T, b []byte) {
		var h, again offsetHistory
		var first, second bytes.Buffer
		// Package time parses some time zones that it cannot format.
		if h.decodeLines(bytes.NewReader(b)) != nil || h.encodeLines(&first) != nil {
			return
		}

		err := errors.Join(again.decodeLines(bytes.NewReader(first.Bytes())), again.encodeLines(&second))
		if err != nil || first.String() != second.String() {
			t.Errorf("encodeLines(decodeLines(%s)) = %s, %v, want the same bytes", &first, &second, err)
		}
	})
}
