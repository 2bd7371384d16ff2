package admin

import (
	"context"
	"errors"
	"math"
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// packsPerSearchMax limits the packs that one FindCorruptPack call reads, so that the call ends in
// time on a partition of any size.
const packsPerSearchMax = 32

// PackAdmin finds and drops corrupt packs (Raft entries of compacted records).
type PackAdmin struct{ deps *Deps }

// FindCorruptPack checks the next packs of a partition, and returns the first corrupt one.
func (s *PackAdmin) FindCorruptPack(
	ctx context.Context, req *multiraftv1.FindCorruptPackRequest,
) (*multiraftv1.FindCorruptPackResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	from := raftcore.Offset(req.GetFromOffset())
	if from < 0 || from == math.MaxInt64 {
		return nil, reason.InvalidField("from_offset", "%d is not a valid offset", from)
	}

	g, err := (&PlacementAdmin{s.deps}).lookupPartitionRaftGroup(req.GetTopic(), req.GetPartition())
	if err != nil {
		return nil, err
	}

	if !req.GetLocal() {
		return request.RunAtLeader(ctx, s.deps.Routes, g, request.ConnLostSafeToRetry, req,
			func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.FindCorruptPackResponse, error) {
				err := s.deps.Logs.AwaitLinearizable(ctx, h)
				if err != nil {
					return nil, err
				}
				return s.searchPacks(h, from, packsPerSearchMax)
			})
	}

	h, ok := s.deps.Backend.Table().Replica(g)
	if !ok {
		return nil, reason.Errorf(reason.NotLeader, "Raft group %d has no replica on node %d", g, s.deps.Backend.Node())
	}

	resp, err := s.searchPacks(h, from, 1)
	return resp, request.ClientError(s.deps.Backend, err)
}

// searchPacks reads up to packsMax packs of a local replica, and stops at the first corrupt one.
func (s *PackAdmin) searchPacks(
	h *dispatch.ReplicaHandle, from raftcore.Offset, packsMax int,
) (*multiraftv1.FindCorruptPackResponse, error) {
	resp := new(multiraftv1.FindCorruptPackResponse)
	err := s.deps.Logs.WithStoreView(h, func(v store.View, prefix []byte, generation uint64) error {
		summary, err := partition.LoadSummary(v, prefix)
		if err != nil {
			return err
		}

		resp.HighWatermark = int64(summary.HighWatermark)

		for range packsMax {
			p, found, err := partition.FindPack(v, prefix, from, nil)
			if err != nil || !found {
				return err
			}

			entry := store.EntryRef{Group: h.Group, KeyGeneration: generation, Index: p.RaftIndex}
			corrupt, err := store.EntryIsCorrupt(v, entry)
			if err != nil {
				return err
			}
			if corrupt {
				resp.Pack = packToAPI(&p, summary.LogStart)
				return nil
			}
			from = p.EndOffset
		}

		resp.NextOffset = int64(from)
		return nil
	})
	return resp, err
}

func packToAPI(p *partition.Pack, logStart raftcore.Offset) *multiraftv1.CorruptPack {
	return &multiraftv1.CorruptPack{
		FirstOffset:       int64(max(p.BaseOffset, logStart)),
		LastOffset:        int64(p.EndOffset - 1),
		Bytes:             p.Bytes,
		FirstAppendTimeMs: p.FirstAppendMillis,
		LastAppendTimeMs:  p.LastAppendMillis,
		HasTombstones:     p.FirstTombstoneOffset != partition.NoTombstone,
		RaftIndex:         uint64(p.RaftIndex),
	}
}

// DropCorruptPack deletes a pack that no replica can read, by replacing it with no batches.
//
// The request names the pack's offsets, and the command has no effect if the packs have changed
// since the checks. A retry or a concurrent call therefore cannot drop other records.
func (s *PackAdmin) DropCorruptPack(
	ctx context.Context, req *multiraftv1.DropCorruptPackRequest,
) (*multiraftv1.DropCorruptPackResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	g, err := (&PlacementAdmin{s.deps}).lookupPartitionRaftGroup(req.GetTopic(), req.GetPartition())
	if err != nil {
		return nil, err
	}

	return request.RunAtLeader(ctx, s.deps.Routes, g, request.ConnLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (_ *multiraftv1.DropCorruptPackResponse, err error) {
			resp := new(multiraftv1.DropCorruptPackResponse)
			decided := s.deps.CallTracker.PollUntil(ctx, func() bool {
				resp.Pack, err = s.tryDrop(ctx, h, req)
				return !errors.Is(err, partition.ErrStaleCompactionStep)
			})
			if !decided {
				return nil, reason.Errorf(reason.Overloaded,
					"cannot drop the pack: compaction or retention kept changing the partition; try again")
			}

			audit.SetChangedNothing(ctx, resp.Pack == nil)
			return resp, err
		})
}

// tryDrop checks and drops the requested pack. It returns nil if the offsets hold no records.
func (s *PackAdmin) tryDrop(
	ctx context.Context, h *dispatch.ReplicaHandle, req *multiraftv1.DropCorruptPackRequest,
) (*multiraftv1.CorruptPack, error) {
	pack, command, err := s.checkLostOnLeader(ctx, h, req)
	if err == nil && pack != nil {
		err = s.checkLostOnPeers(ctx, h, req, pack)
	}

	// A replica also has no corrupt pack if a concurrent call has dropped it during the checks.
	if reason.FromError(err) == reason.PackNotLost {
		remaining, _, recheckErr := s.checkLostOnLeader(ctx, h, req)
		if remaining == nil {
			return nil, recheckErr
		}
	}
	if err != nil || pack == nil || req.GetDryRun() {
		return pack, err
	}

	err = s.deps.Logs.ProposeAndAwaitStored(ctx, h, *command)
	return pack, err
}

// checkLostOnLeader calls prepareDrop on a state that includes all committed commands.
func (s *PackAdmin) checkLostOnLeader(
	ctx context.Context, h *dispatch.ReplicaHandle, req *multiraftv1.DropCorruptPackRequest,
) (pack *multiraftv1.CorruptPack, command *partition.Command, err error) {
	err = s.deps.Logs.AwaitLinearizable(ctx, h)
	if err != nil {
		return nil, nil, err
	}

	err = s.deps.Logs.WithStoreView(h, func(v store.View, _ []byte, generation uint64) (err error) {
		pack, command, err = prepareDrop(v, h.Group, generation, req)
		return err
	})
	return pack, command, err
}

// prepareDrop checks that req names exactly one pack, and that the pack is corrupt in v. It returns
// the pack and the command that drops it, or nil if the offsets hold no records.
func prepareDrop(
	v store.View, g raftcore.GroupID, generation uint64, req *multiraftv1.DropCorruptPackRequest,
) (pack *multiraftv1.CorruptPack, command *partition.Command, err error) {
	prefix := store.StateMachineKeyPrefix(g, generation)
	summary, err := partition.LoadSummary(v, prefix)
	if err != nil {
		return nil, nil, err
	}

	first := req.GetFirstOffset()
	last := req.GetLastOffset()
	if first < 0 || last < first || last >= int64(summary.PackedEnd) {
		return nil, nil, reason.InvalidField("last_offset",
			"offsets %d-%d are not a range in the compacted part of the partition, which ends before offset %d",
			first, last, summary.PackedEnd)
	}

	p, found, err := partition.FindPack(v, prefix, raftcore.Offset(first), nil)
	if err != nil || !found || int64(p.BaseOffset) > last {
		return nil, nil, err
	}

	pack = packToAPI(&p, summary.LogStart)
	if pack.FirstOffset != first || pack.LastOffset != last {
		return nil, nil, reason.InvalidField("first_offset",
			"no pack has exactly the offsets %d-%d; the nearest pack has the offsets %d-%d",
			first, last, pack.FirstOffset, pack.LastOffset)
	}

	corrupt, err := store.EntryIsCorrupt(v, store.EntryRef{Group: g, KeyGeneration: generation, Index: p.RaftIndex})
	if err != nil {
		return nil, nil, err
	}
	if !corrupt {
		return nil, nil, reason.Errorf(reason.PackNotLost, "the pack is not corrupt on the partition's leader")
	}

	state, err := store.LoadAppliedState(v, g, generation)
	if err != nil {
		return nil, nil, err
	}

	// PurgedEnd stays unchanged even if tombstones are lost. Raising it could make a backup start a
	// new copy, although its current copy may be the only one with the pack's records.
	drop := partition.Replacement{From: p.BaseOffset, To: p.EndOffset}
	encoded, err := drop.Encode(v, prefix, state.AppliedIndex, &summary)
	return pack, &encoded, err
}

// checkLostOnPeers returns an error unless every other replica confirms that it cannot supply the
// records of the pack.
func (s *PackAdmin) checkLostOnPeers(
	ctx context.Context, h *dispatch.ReplicaHandle, req *multiraftv1.DropCorruptPackRequest,
	pack *multiraftv1.CorruptPack,
) error {
	ctx, cancel := context.WithTimeout(ctx, request.StatusTimeout)
	defer cancel()

	status := h.Status.Load()
	placement, _ := s.deps.Backend.Table().Meta.Group(h.Group) // a deleted topic has only its Raft members
	established := slices.Clone(status.Voters)
	for _, m := range placement.Current {
		established = append(established, m.Node)
	}

	nodes := slices.Concat(established, status.Learners, placement.DesiredNodes())
	slices.Sort(nodes)

	query := &multiraftv1.FindCorruptPackRequest{
		Topic: req.GetTopic(), Partition: req.GetPartition(), FromOffset: pack.GetFirstOffset(), Local: true,
	}
	for _, n := range slices.Compact(nodes) {
		if n == s.deps.Backend.Node() {
			continue
		}

		peer, err := request.ForwardToNode[multiraftv1.FindCorruptPackResponse](
			ctx, s.deps.Routes, request.Origin{}, n, request.ConnLostSafeToRetry, query)
		if err != nil {
			return reason.Errorf(reason.PackNotLost,
				"node %d may have an intact copy of the pack, but cannot be checked (%v); "+
					"start or upgrade the node, or remove its replica with mrctl partition move", n, err)
		}

		// A replica that is being added cannot get past the corrupt pack, so it must not block the
		// drop.
		neverHadRecords := !slices.Contains(established, n) && peer.GetHighWatermark() <= pack.GetFirstOffset()
		if peer.GetPack().GetRaftIndex() != pack.GetRaftIndex() && !neverHadRecords {
			return reason.Errorf(reason.PackNotLost,
				"node %d may have an intact copy of the pack's records; wait for the automatic repair, "+
					"or remove that replica with mrctl partition move if it cannot catch up", n)
		}
	}

	return nil
}
