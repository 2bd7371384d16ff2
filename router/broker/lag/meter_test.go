package lag

import (
	"bytes"
	"testing"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// corruptView is a store.View that reports the values under a key prefix as corrupt.
type corruptView struct {
	store.View
	prefix []byte
}

func (v corruptView) Get(key []byte) ([]byte, error) {
	if bytes.HasPrefix(key, v.prefix) {
		return nil, store.ErrDamaged
	}
	return v.View.Get(key)
}

func TestAppendTimeOfCorruptDataIsUnknown(t *testing.T) {
	const group = 5
	kv := store.NewMem()
	b := new(store.Batch)
	store.PutBirth(b, store.Birth{Group: group, Replica: 1, Members: map[raftcore.ReplicaID]raftcore.NodeID{1: 1}})
	testkit.Must(t, kv.Commit(b, true))

	v, err := kv.View()
	testkit.Must(t, err)
	m := &lagQueryEvaluator{
		storeView:  corruptView{v, store.StateMachineKeyPrefix(group, 1)},
		partitions: map[raftcore.GroupID]*storedPartition{},
	}
	a := new(multiraftv1.LagAnswer)
	if err := m.measureLagFromOffset(&dispatch.ReplicaHandle{Group: group},
		&actors.Status{LastStable: 1, HighWatermark: 1}, 0,
		new(multiraftv1.LagQuestion), a); a.GetTimeMs() != 0 || a.GetEnd() != 1 || err != nil {
		t.Errorf("measureLagFromOffset() on corrupt data = %v, %v, want end 1, no time and no error", a, err)
	}
	testkit.Must(t, v.Close())
}
