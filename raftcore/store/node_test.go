package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/proto/lineage"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func TestNodeRecordRoundTrip(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		kv := open(t)
		if _, ok, err := loadNode(t, kv); ok || err != nil {
			t.Fatalf("loading the node record of an empty store = found %v, %v, want false, nil", ok, err)
		}

		want := Node{
			Format: FormatVersion, Cluster: "c", StoreID: "s", NodeID: 3, Start: 1 << 40,
			State: raftv1.StoreState_STORE_STATE_FOUNDING, Bootstrap: "1=a:1,2=b:2",
		}
		want.SetStart(want.LatestStart().Next(bytes.Repeat([]byte{1}, lineage.IDBytes)).
			Next(bytes.Repeat([]byte{2}, lineage.IDBytes)))

		b := new(Batch)
		PutNodeRecord(b, want)
		must(t, kv.Commit(b, true))
		kv = kv.crash(t)
		if got, ok, err := loadNode(t, kv); !ok || err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("node record after a crash = %+v, found %v, %v, want %+v", got, ok, err, want)
		}
		must(t, kv.Close())
	})
}

func TestLoadNodeIgnoresStaleBootIDs(t *testing.T) {
	n := Node{Format: FormatVersion, Cluster: "c", StoreID: "s", NodeID: 3}
	kv := NewMem()
	n.SetStart(n.LatestStart().Next(bytes.Repeat([]byte{1}, lineage.IDBytes)))
	b := new(Batch)
	PutNodeRecord(b, n)

	older := n
	// Simulate a start by an older build that has no boot IDs.
	older.SetStart(lineage.Start{Number: n.Start + 1})
	PutNodeRecord(b, older)
	must(t, kv.Commit(b, true))
	if got, ok, err := loadNode(t, kv); !ok || err != nil || !reflect.DeepEqual(got, older) {
		t.Fatalf("node record after a start without boot IDs = %+v, found %v, %v, want %+v", got, ok, err, older)
	}

	for what, value := range map[string][]byte{
		"no id":      appendLengthPrefixed(binary.AppendUvarint(newBufferWithVersion(9), 2), ""),
		"a short id": appendLengthPrefixed(binary.AppendUvarint(newBufferWithVersion(9), 2), "short"),
	} {
		b := new(Batch)
		b.Set(nodeRecordKey(keyKindBootIDs), value)
		must(t, kv.Commit(b, true))
		if _, _, err := loadNode(t, kv); !errors.Is(err, ErrDamaged) {
			t.Errorf("loading a boot ID record with %s = %v, want ErrDamaged", what, err)
		}
	}
}

func loadNode(t *testing.T, kv KV) (Node, bool, error) {
	v := viewOf(t, kv)
	defer func() { must(t, v.Close()) }()
	return LoadNodeRecord(v)
}

func TestOpenRejectsNewerFormat(t *testing.T) {
	fs := vfs.NewMem()
	kv, err := OpenPebble(PebbleOptions{Dir: "store", FS: fs})
	must(t, err)
	b := new(Batch)
	PutNodeRecord(b, Node{Format: uint32(raftcore.LatestSupportedVersion) + 1})
	must(t, kv.Commit(b, true))
	if _, _, err := loadNode(t, kv); !errors.Is(err, ErrNewerFormat) {
		t.Fatalf("loading the node record of a newer format = %v, want ErrNewerFormat", err)
	}

	must(t, kv.Close())
	says := fmt.Sprintf("format %d, but this build supports formats up to %d",
		raftcore.LatestSupportedVersion+1, raftcore.LatestSupportedVersion)

	// The second attempt checks that the failed first attempt released the directory lock.
	for range 2 {
		_, err = OpenPebble(PebbleOptions{Dir: "store", FS: fs})
		if !errors.Is(err, ErrNewerFormat) || !strings.Contains(err.Error(), says) {
			t.Fatalf("OpenPebble() = %v, want ErrNewerFormat with %q", err, says)
		}
	}
}

func TestOpenRejectsMissingFormatRecord(t *testing.T) {
	fs := vfs.NewMem()
	kv, err := OpenPebble(PebbleOptions{Dir: "store", FS: fs})
	must(t, err)
	b := new(Batch)
	b.Delete(nodeRecordKey(keyKindFormat))
	b.Set([]byte("a"), nil)
	must(t, kv.Commit(b, true))
	must(t, kv.Close())
	if _, err := OpenPebble(PebbleOptions{Dir: "store", FS: fs}); !errors.Is(err, ErrForeignDirectory) {
		t.Fatalf("OpenPebble() without a format record = %v, want ErrForeignDirectory", err)
	}
}

func TestLoadNodeRejectsTruncatedRecord(t *testing.T) {
	good := new(Batch)
	PutNodeRecord(good, Node{Cluster: "c", StoreID: "s", NodeID: 3})
	record := good.Ops()[1].Value
	for cut := range len(record) {
		kv := NewMem()
		b := new(Batch)
		b.Set(nodeRecordKey(keyKindNode), record[:cut])
		must(t, kv.Commit(b, true))
		if _, _, err := loadNode(t, kv); !errors.Is(err, ErrDamaged) {
			t.Fatalf("loading a node record truncated to %d bytes = %v, want ErrDamaged", cut, err)
		}
	}
}
