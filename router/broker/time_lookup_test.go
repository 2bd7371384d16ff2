package broker

import (
	"context"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/broker/flow"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

func TestTimeLookupDoesNotBlockAppends(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		const group = 99
		b := new(store.Batch)
		store.PutBirth(b, store.Birth{Group: group, Replica: 1, Members: map[raftcore.ReplicaID]raftcore.NodeID{1: 1}})
		must(t, f.kv.Commit(b, true))

		// With one slot, a lookup that held it would block the append below permanently.
		codecs := f.broker.Reader.codecs
		codecs.ordinary = flow.NewFairQueue(1)
		r := &readCursor{reader: f.broker.Reader, replica: &dispatch.ReplicaHandle{Group: group}}
		must(t, r.withDecompressionLimit(func(store.View, []byte, partition.EntrySource) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()

			if _, err := codecs.ordinary.Run(ctx, func() {}); err != nil {
				t.Errorf("an append could not decompress during a lookup: %v", err)
			}
			return nil
		}))
	})
}
