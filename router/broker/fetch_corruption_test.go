package broker

import (
	"bytes"
	"errors"
	"testing"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit/rot"
)

// storedEntries returns the keys and values of the Raft entries, in log order.
func (f *fixture) storedEntries() (keys, values [][]byte) {
	v, err := f.kv.View()
	must(f.t, err)

	err = v.Scan([]byte{0}, []byte{0xff}, false, func(key, value []byte) bool {
		if rot.IsEntryKey(key) {
			keys, values = append(keys, bytes.Clone(key)), append(values, bytes.Clone(value))
		}
		return true
	})
	must(f.t, errors.Join(err, v.Close()))
	return keys, values
}

// The store cannot report these faults, because every stored value has a valid checksum.
func TestReadReportsMismatchOfIndexAndLog(t *testing.T) {
	for name, damage := range map[string]func(b *store.Batch, keys, values [][]byte){
		"missing entry": func(b *store.Batch, keys, _ [][]byte) { b.Delete(keys[len(keys)-2]) },
		"wrong entry":   func(b *store.Batch, keys, values [][]byte) { b.Set(keys[len(keys)-2], values[len(keys)-1]) },
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
				f.storeBatch(f.batch("a", "b"))
				f.storeRecords("c")

				var b store.Batch
				keys, values := f.storedEntries()
				damage(&b, keys, values)
				must(t, f.kv.Commit(&b, true))

				_, err := f.led().Read(t.Context(), 0, 1000)
				wantReason(t, err, reason.ReplicaFailed)

				msg := receive(t, f.others)
				if m, ok := msg.(*actors.CorruptionDetected); !ok || !errors.Is(m.Err, store.ErrDamaged) {
					t.Errorf("the replica received %#v, want a report of corruption", msg)
				}
			})
		})
	}
}
