package disk

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

func TestBitFlipErrorIdentifiesRaftGroup(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "store")
	open := func() store.KV {
		kv, err := OpenPebble(PebbleOptions{Dir: dir, OnFatal: func(err error) { t.Log(err) }})
		if err != nil {
			t.Fatal(err)
		}
		return kv
	}

	const g raftcore.GroupID = 7
	key := append(store.StateMachineKeyPrefix(g, 1), 'x')
	value := bytes.Repeat([]byte("value that can be found "), 10_000)
	kv := open()
	b := new(store.Batch)
	b.Set(key, value)

	// Reopening flushes the value from the WAL to a table.
	if err := errors.Join(kv.Commit(b, true), kv.Close(), open().Close()); err != nil {
		t.Fatal(err)
	}

	flipped := 0
	for _, pattern := range []string{"*.sst", "*.blob"} {
		files, err := filepath.Glob(filepath.Join(dir, pattern))
		if err != nil {
			t.Fatal(err)
		}

		for _, name := range files {
			data, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			if len(data) > 5000 {
				data[len(data)/2] ^= 1
				flipped++
			}
			if err := os.WriteFile(name, data, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}

	kv = open()
	v, err := kv.View()
	if err != nil {
		t.Fatal(err)
	}

	_, errGet := v.Get(key)
	errScan := v.Scan(key, append(key, 0), false, func(_, _ []byte) bool { return true })
	for _, err := range []error{errGet, errScan} {
		if d := store.AsCorruptionError(g, err); d == nil || d.Group != g {
			t.Errorf("after bit flips in %d files, AsCorruptionError(%v) = %+v, want corruption in group %d",
				flipped, err, d, g)
		}
	}

	if err := errors.Join(v.Close(), kv.Close()); err != nil {
		t.Fatal(err)
	}
}
