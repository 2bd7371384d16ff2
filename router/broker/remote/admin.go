package remote

import (
	"context"
	"errors"
	"math"
	"strings"

	"github.com/multiraftd/multiraftd/internal/async"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/outcome"
	"github.com/multiraftd/multiraftd/router/reason"
)

// Limits of one call of VerifyRemoteObjects. A single section can exceed verifiedBytesMax.
const (
	verifiedBytesMax   = 16 << 20
	concurrentReadsMax = 16
	unlistedObjectsMax = 1000
)

// Admin implements the admin calls for tiered storage.
type Admin struct {
	deps    *request.Deps
	logs    PartitionLogs
	monitor *Monitor // nil if the node has no remote storage
	// verifySlot limits the memory of all verifications to that of one.
	verifySlot chan struct{}
	// fileChecks holds the checks whose result no call has fetched yet, by partition prefix. verifySlot guards it.
	fileChecks map[string]*fileCheck
	// fileCheckSlot admits one of them at a time.
	fileCheckSlot chan struct{}
	findSlots     chan struct{}
	// moveSlot admits one step of a move at a time, and guards copyCheck.
	moveSlot  chan struct{}
	copyCheck *copyCheck
}

// NewAdmin returns the Admin of a node. monitor is nil if the node has no remote storage.
func NewAdmin(d *request.Deps, logs PartitionLogs, monitor *Monitor) *Admin {
	return &Admin{
		deps: d, logs: logs, monitor: monitor, verifySlot: make(chan struct{}, 1),
		fileChecks: map[string]*fileCheck{}, fileCheckSlot: make(chan struct{}, 1),
		findSlots: make(chan struct{}, concurrentFindsMax), moveSlot: make(chan struct{}, 1),
	}
}

// checkLeaderHasStorage confirms that h leads its Raft group, and that this node has remote storage.
func (a *Admin) checkLeaderHasStorage(ctx context.Context, h *dispatch.ReplicaHandle) error {
	if err := a.logs.AwaitLinearizable(ctx, h); err != nil {
		return err
	}
	if a.monitor == nil {
		return reason.InvalidField("request", "node %d has no remote storage: start it with --remote-storage",
			a.deps.Backend.Node())
	}
	if err := a.monitor.storage.CheckLocation(); err != nil {
		return reason.InvalidField("request", "node %d: %v", a.deps.Backend.Node(), err)
	}
	return nil
}

// ClaimRemoteStorage makes this cluster the owner of its bucket, and returns when the bucket shows that.
func (a *Admin) ClaimRemoteStorage(
	ctx context.Context, req *multiraftv1.ClaimRemoteStorageRequest,
) (*multiraftv1.ClaimRemoteStorageResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, a.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	return request.RunAtLeader(ctx, a.deps.Routes, raftcore.MetadataGroup, request.ConnLostSafeToRetry, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.ClaimRemoteStorageResponse, error) {
			if err := a.deps.Proposer.AwaitCurrentMetadata(ctx); err != nil {
				return nil, err
			}
			if a.isMove(req) {
				return a.move(ctx, h)
			}

			if err := a.checkLeaderHasStorage(ctx, h); err != nil {
				return nil, err
			}

			// Success could lead an operator who has not restarted the nodes to delete the only copy.
			if storage := a.monitor.storage; req.GetMove() && !storage.Metadata().RemoteStorage().GetIsClaiming() {
				return nil, reason.InvalidField("move", "the cluster already uses %s, the location of node %d. "+
					"To move to another one, first restart all nodes with it", storage.Location, storage.Node)
			}

			resp := &multiraftv1.ClaimRemoteStorageResponse{Location: a.monitor.storage.Location}
			return resp, a.claim(ctx, h, req.GetForce())
		})
}

// claim reports every uncertain outcome as a temporary error, because a second claim does no harm.
func (a *Admin) claim(ctx context.Context, h *dispatch.ReplicaHandle, force bool) error {
	storage := a.monitor.storage
	claimed := storage.Metadata().RemoteStorage()
	if claimed == nil && storage.Metadata().UsesRemoteStorage() {
		return reason.Errorf(reason.ReplicaFailed, "the cluster is still making its first claim; "+
			"if that fails, mrctl cluster health has the cause")
	}
	if claimed == nil {
		return reason.InvalidField("request", "the cluster has not used its remote storage yet, "+
			"and claims it by itself when a topic is tiered")
	}

	isEmpty, err := storage.IsEmpty()
	if err != nil {
		return reason.Errorf(reason.ReplicaFailed, "%v", err)
	}
	if isEmpty && !force && !claimed.GetIsClaiming() {
		return reason.InvalidField("force", "%s has none of the cluster's objects on node %d. Give the nodes the "+
			"object store or mounted directory that they had before. "+
			"Use --force only if the objects are permanently lost",
			storage.Location, storage.Node)
	}

	// No node uploads until the claim is complete.
	if err := storage.ProbeMajority(); err != nil {
		return reason.Errorf(reason.ReplicaFailed, "node %d: %v", storage.Node, err)
	}

	return a.proposeClaim(ctx, h, claimed)
}

// proposeClaim claims this node's location, and waits until the bucket shows that.
func (a *Admin) proposeClaim(ctx context.Context, h *dispatch.ReplicaHandle, claimed *metav1.RemoteStorage) error {
	storage := a.monitor.storage
	result, err := a.deps.Proposer.ProposeCommand(ctx, h, storage.ClaimCommand(claimed, a.deps.Backend.Time().Millis))
	if outcome.IsUnknown(err) || err == nil && result.Verdict != raftcore.Accepted {
		return reason.Errorf(reason.ReplicaFailed, "the claim may not have been recorded")
	}
	if err != nil {
		return err
	}

	if !a.deps.AwaitMetadata(ctx, func(meta *metadata.State) bool {
		now := meta.RemoteStorage()
		return now.GetRevision() > claimed.GetRevision() && !now.GetIsClaiming()
	}) {
		return reason.Errorf(reason.ReplicaFailed, "the claim is recorded, but the bucket does not show it yet. "+
			"The cluster keeps trying; for the cause, run mrctl cluster health")
	}
	return nil
}

// VerifyRemoteObjects reads and checks the next part of a partition's objects.
func (a *Admin) VerifyRemoteObjects(
	ctx context.Context, req *multiraftv1.VerifyRemoteObjectsRequest,
) (*multiraftv1.VerifyRemoteObjectsResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, a.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	from := raftcore.Offset(req.GetFromOffset())
	if from < 0 || from == math.MaxInt64 {
		return nil, reason.InvalidField("from_offset", "%d is not a valid offset", from)
	}

	table := a.deps.Backend.Table()
	topic, ok := table.Meta.TopicByName(req.GetTopic())
	if !ok {
		return nil, reason.Errorf(reason.UnknownTopic, "no topic named %.80q", req.GetTopic())
	}
	g, err := request.RaftGroupOf(table, topic.GetTopicId(), req.GetPartition())
	if err != nil {
		return nil, request.ClientError(a.deps.Backend, err)
	}

	return request.RunAtLeader(ctx, a.deps.Routes, g, request.ConnLostSafeToRetry, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.VerifyRemoteObjectsResponse, error) {
			if req.GetCopyLocation() != "" {
				return a.checkCopyOfObjects(ctx, h, from, req.GetCopyLocation())
			}

			if err := a.checkLeaderHasStorage(ctx, h); err != nil {
				return nil, err
			}

			resp, err := a.verifyNext(ctx, h, from, topic.GetTopicId(), int(req.GetPartition()))
			if err != nil {
				return nil, reason.Errorf(reason.ReplicaFailed, "%v", err)
			}
			return resp, nil
		})
}

func (a *Admin) verifyNext(
	ctx context.Context, h *dispatch.ReplicaHandle, from raftcore.Offset, topicID uint64, index int,
) (*multiraftv1.VerifyRemoteObjectsResponse, error) {
	select {
	case a.verifySlot <- struct{}{}:
		defer func() { <-a.verifySlot }()
	case <-ctx.Done():
		return nil, errors.New("the node is busy with another verification")
	}

	if from == 0 {
		delete(a.fileChecks, tiering.PartitionPrefix(topicID, index)) // of an abandoned verification
	}

	o, err := firstObjectAfter(a.logs, h, from)
	if err != nil {
		return nil, err
	}
	if o == nil {
		return a.verifyFiles(ctx, h, from, topicID, index)
	}

	first, end := nextSections(o, from)
	resp := &multiraftv1.VerifyRemoteObjectsResponse{NextOffset: int64(o.Sections[end-1].End)}
	err = async.Try(ctx, concurrentReadsMax, end-first, func(_ context.Context, i int) error {
		return a.verifySection(o, first+i)
	})

	switch {
	case tiering.IsLost(err):
		resp.Object, resp.NextOffset = objectToAPI(o, h.Group, err.Error()), int64(o.To())
		return resp, nil
	case end == len(o.Sections):
		resp.Object = objectToAPI(o, h.Group, "")
	}

	resp.IntactBytes = o.Position(end) - o.Position(first)
	return resp, err
}

// nextSections returns the sections that one call checks. o must end after from.
func nextSections(o *partition.RemoteObject, from raftcore.Offset) (first, end int) {
	for o.Sections[first].End <= from {
		first++
	}

	end = first + 1
	for end < len(o.Sections) && o.Position(end+1)-o.Position(first) <= verifiedBytesMax {
		end++
	}
	return first, end
}

// listUnlisted returns the objects from before the latest disaster recovery that the partition lacks.
func (a *Admin) listUnlisted(h *dispatch.ReplicaHandle, prefix string) (found []*multiraftv1.RemoteObject, err error) {
	storage := a.monitor.storage
	if storage.Recovery == 0 {
		return nil, nil
	}

	err = storage.Bucket.List(prefix, func(name string) error {
		n, ok := tiering.ParseObjectName(strings.TrimPrefix(name, prefix))
		if !ok || n.Recovery >= storage.Recovery || len(found) == unlistedObjectsMax {
			return nil
		}

		listed, err := firstObjectAfter(a.logs, h, n.To-1)
		if err == nil && (listed == nil || listed.Name != name) {
			found = append(found, &multiraftv1.RemoteObject{
				Name: name, GroupId: uint64(h.Group), FirstOffset: int64(n.From), EndOffset: int64(n.To),
			})
		}
		return err
	})
	return found, err
}
