package dircheck

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

func readAndValidate(o Dirs) error {
	facts, err := Read(o)
	return errors.Join(err, Validate(facts))
}

// intactFacts describes a store that was opened twice, has recovered from a crash in segment 1, and was
// closed in segment 2.
func intactFacts(t *testing.T) Facts {
	var manifest bytes.Buffer
	w := record.NewWriter(&manifest)
	_, err := w.WriteRecord([]byte("state"))
	must(t, errors.Join(err, w.Close()))

	return Facts{
		IsJournaled: true, hasJournalDir: true, openHistory: []byte("1111111122222222"),
		indexFiles: []string{"000009.sst", "OPTIONS-000006", "marker.manifest.000002.MANIFEST-000005",
			"opened-3232323232323232", "segments-2-2", fmt.Sprint("recovered-end-", uint64(1<<32+100)),
			fmt.Sprint("stopped-at-", uint64(2<<32+500))},
		segmentFiles: []string{journal.SegmentFileName(1), journal.SegmentFileName(2)},
		manifestName: "MANIFEST-000005", syncedManifest: fmt.Sprint("MANIFEST-000005.", manifest.Len()),
		manifest: manifest.Bytes(), hasManifest: true,
	}
}

func TestValidate(t *testing.T) {
	const mixed, olderMarker = "mixes files of two copies", "marker.manifest.000001.MANIFEST-000001"
	with := func(name string) func(*Facts) {
		return func(f *Facts) { f.indexFiles = append(f.indexFiles, name) }
	}

	for _, tt := range []struct {
		name   string
		change func(*Facts)
		want   string // empty if the store may be opened
	}{
		{"intact", func(*Facts) {}, ""},
		{"new", func(f *Facts) { *f = Facts{hasJournalDir: true} }, ""},
		{"overwritten older copy", with("opened-3131313131313131"), ""},
		{"overwritten diverged copy", with("opened-3333333333333333"), mixed},
		{"history of a later opening", func(f *Facts) { f.openHistory = []byte("2222222233333333") }, mixed},
		{"lost history", func(f *Facts) { f.openHistory = nil }, ""},
		{"segment started twice", with("segments-1-2"), mixed},
		{"missing segment", func(f *Facts) { f.segmentFiles = f.segmentFiles[:1] }, "journal segment"},
		{"frames after a recovered end", func(f *Facts) { f.continuesAfterRecovery = true }, mixed},
		{"stop after a recovered end", with(fmt.Sprint("stopped-at-", uint64(1<<32+101))), mixed},
		{"copied manifest marker", with(olderMarker), "except the last one"},
		{"interrupted change of the manifest", func(f *Facts) {
			f.indexFiles, f.syncedManifest = []string{olderMarker, f.indexFiles[2]}, "MANIFEST-000001.99"
		}, ""},
		{"no manifest marker", func(f *Facts) { f.indexFiles, f.manifestName = nil, "" },
			"marker.manifest.* is missing"},
		{"outdated manifest marker", func(f *Facts) { f.syncedManifest = "MANIFEST-000007.1" }, "outdated"},
		{"missing manifest", func(f *Facts) { f.hasManifest = false }, "MANIFEST-000005 is missing"},
		{"truncated manifest", func(f *Facts) { f.manifest = f.manifest[:8] }, "corrupt or truncated"},
	} {
		f := intactFacts(t)
		tt.change(&f)
		err := Validate(f)
		if (err == nil) != (tt.want == "") ||
			err != nil && (!errors.Is(err, store.ErrDamaged) || !strings.Contains(err.Error(), tt.want)) {
			t.Errorf("%s: Validate() = %v, want ErrDamaged with %q, or nil if that is empty", tt.name, err, tt.want)
		}
	}
}

func TestInterruptedOpenKeepsNewestMarker(t *testing.T) {
	for _, ids := range []string{"1111111122222222", "2222222211111111"} {
		o := Dirs{Dir: t.TempDir(), FS: vfs.Default}
		must(t, replaceFileDurably(o.FS, o.Dir, openHistoryFileName, addChecksum([]byte(ids))))
		must(t, createMarker(o.FS, o.Dir, openMarkerPrefix, strings.Repeat("31", openIDBytes)))
		must(t, createMarker(o.FS, o.Dir, openMarkerPrefix, strings.Repeat("32", openIDBytes)))

		checked := o
		checked.FS = errorfs.Wrap(o.FS, errorfs.InjectorFunc(func(errorfs.Op) error { return readAndValidate(o) }))
		must(t, RecordOpen(checked))
	}
}

func TestOpenHistoryIsBounded(t *testing.T) {
	o := Dirs{Dir: "store", FS: vfs.NewMem()}
	must(t, o.FS.MkdirAll(o.Dir, 0o700))
	for range openHistoryIDsMax + 2 {
		must(t, RecordOpen(o))
		must(t, readAndValidate(o))
	}

	ids, err := readOpenHistory(o)
	if err != nil || len(ids) != openHistoryIDsMax*openIDBytes {
		t.Errorf("readOpenHistory() = %d bytes, %v, want %d IDs", len(ids), err, openHistoryIDsMax)
	}
}

func FuzzRemoveChecksum(f *testing.F) {
	f.Add(addChecksum([]byte("12345678")))
	f.Fuzz(func(t *testing.T, data []byte) {
		if content := removeChecksum(data); content != nil && !bytes.Equal(addChecksum(content), data) {
			t.Errorf("removeChecksum(%x) = %x, which does not encode to the input", data, content)
		}
	})
}

func FuzzManifestTornTail(f *testing.F) {
	f.Add([]byte("raw"), uint16(10), uint16(100), uint16(0))
	f.Add([]byte{}, uint16(walBlockBytes-10), uint16(100), uint16(50))
	f.Add([]byte{0, 0, 0, 0, 9, 0, 1}, uint16(40000), uint16(40000), uint16(30000))
	f.Fuzz(func(t *testing.T, raw []byte, firstBytes, lastBytes, lostBytes uint16) {
		if at, _ := findManifestCorruption(bytes.Clone(raw), 0); at > len(raw) {
			t.Errorf("the valid prefix has %d of %d bytes", at, len(raw))
		}

		var file bytes.Buffer
		w := record.NewWriter(&file)
		for _, size := range []uint16{firstBytes, lastBytes} {
			_, err := w.WriteRecord(bytes.Repeat([]byte{0xff}, int(size)))
			must(t, err)
		}
		must(t, w.Close())

		torn := file.Bytes()[:file.Len()-int(min(lostBytes, lastBytes))]
		if at, isCorrupt := findManifestCorruption(torn, 0); isCorrupt {
			t.Errorf("a torn tail counts as corruption at byte %d", at)
		}
	})
}

var must = storetest.Must
