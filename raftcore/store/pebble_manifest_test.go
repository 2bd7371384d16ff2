package store

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/record"
)

func TestOpenRejectsFlippedBitInManifest(t *testing.T) {
	o := PebbleOptions{Dir: t.TempDir()}
	kv, err := openPebble(o)
	must(t, err)
	commitKeyValues(t, kv, true, "k", "v")
	must(t, errors.Join(kv.Flush(), kv.Close()))

	paths, err := filepath.Glob(filepath.Join(o.Dir, "MANIFEST-*"))
	must(t, err)
	path := paths[len(paths)-1]
	intact, err := os.ReadFile(path)
	must(t, err)

	for at := range intact {
		corrupt := bytes.Clone(intact)
		corrupt[at] ^= 1 << (at % 8)
		must(t, os.WriteFile(path, corrupt, 0o600))
		if kv, err := openPebble(o); err == nil {
			t.Fatalf("a store with a flipped bit in byte %d opened with %q, want ErrDamaged", at, dumpAll(t, kv))
		} else if !errors.Is(err, ErrDamaged) {
			t.Fatalf("openPebble() with a flipped bit in byte %d = %v, want ErrDamaged", at, err)
		}
	}

	must(t, os.WriteFile(path, intact, 0o600))
	kv, err = openPebble(o)
	must(t, err)
	wantDump(t, dumpAll(t, kv), "k=v")
	must(t, kv.Close())
}

func FuzzManifestTornTail(f *testing.F) {
	f.Add([]byte("raw"), uint16(10), uint16(100), uint16(0))
	f.Add([]byte{}, uint16(walBlockBytes-10), uint16(100), uint16(50))
	f.Add([]byte{0, 0, 0, 0, 9, 0, 1}, uint16(40000), uint16(40000), uint16(30000))
	f.Fuzz(func(t *testing.T, raw []byte, firstBytes, lastBytes, lostBytes uint16) {
		if at, _ := findManifestCorruption(bytes.Clone(raw)); at > len(raw) {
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
		if at, isCorrupt := findManifestCorruption(torn); isCorrupt {
			t.Errorf("a torn tail counts as corruption at byte %d", at)
		}
	})
}
