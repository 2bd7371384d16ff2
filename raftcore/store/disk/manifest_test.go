package disk

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/record"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
)

// closedStore is a store that holds k=v in a table.
type closedStore struct {
	options      PebbleOptions
	manifestPath string
	manifest     []byte
}

func newClosedStore(t *testing.T) closedStore {
	s := closedStore{options: PebbleOptions{Dir: t.TempDir()}}
	kv, err := openPebble(s.options)
	must(t, err)
	storetest.CommitKeyValues(t, kv, true, "k", "v")
	must(t, errors.Join(kv.Flush(), kv.Close()))

	s.manifestPath = s.lastFile(t, "MANIFEST-*")
	s.manifest, err = os.ReadFile(s.manifestPath)
	must(t, err)
	return s
}

func (s closedStore) lastFile(t *testing.T, pattern string) string {
	paths, err := filepath.Glob(filepath.Join(s.options.Dir, pattern))
	must(t, err)
	return paths[len(paths)-1]
}

func (s closedStore) wantDamaged(t *testing.T, manifest []byte, at int) {
	t.Helper()
	must(t, os.WriteFile(s.manifestPath, manifest, 0o600))
	if kv, err := openPebble(s.options); err == nil {
		t.Fatalf("a store with damage at byte %d opened with %q, want ErrDamaged", at, storetest.DumpAll(t, kv))
	} else if !errors.Is(err, store.ErrDamaged) {
		t.Fatalf("openPebble() with damage at byte %d = %v, want ErrDamaged", at, err)
	}
}

func (s closedStore) wantOpens(t *testing.T, manifest []byte) {
	t.Helper()
	must(t, os.WriteFile(s.manifestPath, manifest, 0o600))
	kv, err := openPebble(s.options)
	must(t, err)
	storetest.WantDump(t, storetest.DumpAll(t, kv), "k=v")
	must(t, kv.Close())
}

func TestOpenRejectsFlippedBitInManifestOfEarlierRelease(t *testing.T) {
	s := newClosedStore(t)
	must(t, os.Remove(s.lastFile(t, "marker.synced.*")))

	for at := range s.manifest {
		corrupt := bytes.Clone(s.manifest)
		corrupt[at] ^= 1 << (at % 8)
		s.wantDamaged(t, corrupt, at)
	}
	s.wantOpens(t, s.manifest)
}

func TestOpenRejectsManifestWithLostTail(t *testing.T) {
	s := newClosedStore(t)
	for at := len(s.manifest) - 1; at >= 0; at-- {
		s.wantDamaged(t, s.manifest[:at], at)

		overwritten := bytes.Clone(s.manifest)
		for i := range overwritten[at:] {
			overwritten[at+i] ^= 0xff
		}
		s.wantDamaged(t, overwritten, at)
	}
	s.wantOpens(t, append(s.manifest, "a torn write"...))
}

func TestOpenAcceptsTornManifestRecordThatLacksOneBit(t *testing.T) {
	var tail bytes.Buffer
	w := record.NewWriter(&tail)
	_, err := w.WriteRecord([]byte{2, 1})
	must(t, errors.Join(err, w.Close()))
	tail.Bytes()[tail.Len()-1] = 0

	s := newClosedStore(t)
	s.wantOpens(t, append(s.manifest, tail.Bytes()...))
}

func TestOpenRejectsMarkerOfOutdatedManifest(t *testing.T) {
	s := newClosedStore(t)
	outdated := s.lastFile(t, "marker.manifest.*")
	s.wantOpens(t, s.manifest)

	must(t, os.Rename(s.lastFile(t, "marker.manifest.*"), outdated))
	s.wantDamaged(t, s.manifest, 0)
}

// An earlier release starts a new manifest, and leaves the marker as it is.
func TestOpenIgnoresSyncedLengthOfOlderManifest(t *testing.T) {
	s := newClosedStore(t)
	stale := filepath.Join(s.options.Dir, "marker.synced.000099.MANIFEST-000000.999999")
	must(t, os.WriteFile(stale, nil, 0o600))
	s.wantOpens(t, s.manifest)
}
