package disk

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
)

func TestOpenRejectsNewerFormat(t *testing.T) {
	fs := vfs.NewMem()
	kv, err := OpenPebble(PebbleOptions{Dir: "store", FS: fs})
	must(t, err)
	b := new(store.Batch)
	store.PutNodeRecord(b, store.Node{Format: uint32(raftcore.LatestSupportedVersion) + 1})
	must(t, kv.Commit(b, true))
	v := storetest.ViewOf(t, kv)
	if _, _, err := store.LoadNodeRecord(v); !errors.Is(err, store.ErrNewerFormat) {
		t.Fatalf("loading the node record of a newer format = %v, want ErrNewerFormat", err)
	}

	must(t, errors.Join(v.Close(), kv.Close()))
	says := fmt.Sprintf("format %d, but this build supports formats up to %d",
		raftcore.LatestSupportedVersion+1, raftcore.LatestSupportedVersion)

	// The second attempt checks that the failed first attempt released the directory lock.
	for range 2 {
		_, err = OpenPebble(PebbleOptions{Dir: "store", FS: fs})
		if !errors.Is(err, store.ErrNewerFormat) || !strings.Contains(err.Error(), says) {
			t.Fatalf("OpenPebble() = %v, want ErrNewerFormat with %q", err, says)
		}
	}
}

func TestOpenRejectsMissingFormatRecord(t *testing.T) {
	fs := vfs.NewMem()
	kv, err := OpenPebble(PebbleOptions{Dir: "store", FS: fs})
	must(t, err)
	b := new(store.Batch)
	b.Delete(layout.NodeRecordKey(layout.KeyKindFormat))
	b.Set([]byte("a"), nil)
	must(t, kv.Commit(b, true))
	must(t, kv.Close())
	if _, err := OpenPebble(PebbleOptions{Dir: "store", FS: fs}); !errors.Is(err, store.ErrForeignDirectory) {
		t.Fatalf("OpenPebble() without a format record = %v, want ErrForeignDirectory", err)
	}
}
