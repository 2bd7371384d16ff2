package inspect

import (
	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// tieringToAPI returns nil unless the topic of Raft group g is or was tiered.
func tieringToAPI(t *dispatch.Table, g raftcore.GroupID, st *actors.Status) *multiraftv1.PartitionTiering {
	if topic, _, _ := t.Meta.Partition(g); !topic.GetConfig().GetWasTiered() {
		return nil
	}
	return &multiraftv1.PartitionTiering{
		RemoteEnd: int64(st.Tiering.End), RemoteBytes: st.Tiering.Bytes, LocalBytes: st.Bytes,
		BacklogBytes: st.Tiering.BacklogBytes, Problem: st.Tiering.Problem,
		Lagging: st.Tiering.IsLagging, UploadingEarly: st.Tiering.IsUploadingEarly,
	}
}
