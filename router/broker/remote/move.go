package remote

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// A move changes the claimed location to the one with which all nodes have been restarted. A node with
// another location than the claimed one neither uploads nor deletes, so the partitions gain no objects
// while the metadata leader has each of them look for its objects in the new location. A move writes
// nothing to the old location.
const (
	// moveStepTime is how long one call keeps starting checks before it reports its progress.
	moveStepTime = 2 * time.Second
	// moveIdleTimeMax is how long the progress is kept without a call. The copy may change meanwhile.
	moveIdleTimeMax         = time.Minute
	concurrentPartitionsMax = 4
)

// copyCheck is the metadata leader's progress in checking a new location.
type copyCheck struct {
	inputs   string // see copyCheckInputs
	pending  []*multiraftv1.VerifyRemoteObjectsRequest
	objects  uint64
	lastStep time.Time
}

// copyCheckInputs describes the metadata whose change invalidates a check. After a restart, for
// example, a node may have used the old location again.
func copyCheckInputs(meta *metadata.State) string {
	inputs := fmt.Append(nil, meta.RemoteStorage().GetRevision())
	for _, n := range meta.Nodes() {
		inputs = fmt.Appendf(inputs, " node %d/%d", n.GetNodeId(), n.GetStartNumber())
	}
	for _, t := range tieredTopics(meta) {
		inputs = fmt.Appendf(inputs, " topic %d/%s", t.GetTopicId(), t.GetName())
	}
	return string(inputs)
}

func tieredTopics(meta *metadata.State) []*metav1.Topic {
	return slices.DeleteFunc(slices.Collect(meta.Topics()),
		func(t *metav1.Topic) bool { return !t.GetConfig().GetWasTiered() })
}

func newCopyCheck(meta *metadata.State, location string) *copyCheck {
	check := &copyCheck{inputs: copyCheckInputs(meta)}
	for _, t := range tieredTopics(meta) {
		for i := range t.GetPartitions() {
			check.pending = append(check.pending, &multiraftv1.VerifyRemoteObjectsRequest{
				Topic: t.GetName(), Partition: uint32(i), CopyLocation: location,
			})
		}
	}
	return check
}

// isMove reports whether req asks to change the claimed location to this node's. A client that sets only
// force does not wait for a check, so it can move only a cluster that has nothing to check.
func (a *Admin) isMove(req *multiraftv1.ClaimRemoteStorageRequest) bool {
	if a.monitor == nil || a.monitor.storage.CheckLocation() == nil {
		return false
	}
	return req.GetMove() || req.GetForce() && len(tieredTopics(a.monitor.storage.Metadata())) == 0
}

// checkReadyToMove returns an error if a node could still add objects to the old location, or if some
// objects cannot be checked.
func checkReadyToMove(meta *metadata.State, location string) error {
	for _, n := range meta.Nodes() {
		if n.GetRemoteStorage() != location {
			return reason.InvalidField("move", "cannot move to %s, because node %d has another location: "+
				"restart all nodes with the same --remote-storage", location, n.GetNodeId())
		}
	}

	for _, d := range meta.Deleted() {
		if t := d.GetTopic(); t.GetConfig().GetWasTiered() {
			return reason.InvalidField("move", "cannot move to %s, because the objects of the deleted topic %s "+
				"cannot be checked: undelete or purge that topic", location, t.GetName())
		}
	}
	return nil
}

// move continues the check of this node's location, and claims the location once the check has passed.
func (a *Admin) move(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.ClaimRemoteStorageResponse, error) {
	select {
	case a.moveSlot <- struct{}{}:
		defer func() { <-a.moveSlot }()
	default:
		return nil, reason.Errorf(reason.ReplicaFailed, "another request is moving the remote storage")
	}

	storage := a.monitor.storage
	meta := storage.Metadata()
	if err := checkReadyToMove(meta, storage.Location); err != nil {
		return nil, err
	}

	if c := a.copyCheck; c == nil || c.inputs != copyCheckInputs(meta) || time.Since(c.lastStep) > moveIdleTimeMax {
		a.copyCheck = newCopyCheck(meta, storage.Location)
	}
	check := a.copyCheck
	if err := a.advanceCopyCheck(ctx, check, meta.RemoteStorage()); err != nil {
		return nil, err
	}

	// The proposal must rest on metadata that is current after the check.
	if err := a.deps.Proposer.AwaitCurrentMetadata(ctx); err != nil {
		return nil, err
	}
	resp := &multiraftv1.ClaimRemoteStorageResponse{Location: storage.Location, CheckedObjects: check.objects}
	if len(check.pending) > 0 || check.inputs != copyCheckInputs(storage.Metadata()) {
		resp.IsChecking = true
		return resp, nil
	}

	a.copyCheck = nil
	if err := storage.CheckCopyWrite(); err != nil {
		return nil, reason.InvalidField("move", "node %d: %v", storage.Node, err)
	}
	return resp, a.proposeClaim(ctx, h, meta.RemoteStorage())
}

// advanceCopyCheck discards the progress if the copy is faulty, because the operator will then change it.
func (a *Admin) advanceCopyCheck(ctx context.Context, check *copyCheck, claimed *metav1.RemoteStorage) error {
	defer func() { check.lastStep = time.Now() }()

	storage := a.monitor.storage
	refuse := func(cause string) error {
		a.copyCheck = nil
		return reason.InvalidField("move", "%s is not a complete copy of %s: %s. Copy the objects again, or restart "+
			"the nodes with --remote-storage %[2]s", storage.Location, claimed.GetLocation(), cause)
	}

	// The checks are this node's own requests, whichever node has forwarded the caller's.
	own, cancel := context.WithCancel(access.ContextWithoutCaller(a.deps.CallTracker.DrainStartedCtx))
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()

	for began := time.Now(); len(check.pending) > 0 && time.Since(began) < moveStepTime; {
		batch := check.pending[:min(len(check.pending), concurrentPartitionsMax)]
		results := make([]*multiraftv1.VerifyRemoteObjectsResponse, len(batch))
		if err := async.Try(own, len(batch), len(batch), func(ctx context.Context, i int) (err error) {
			results[i], err = a.VerifyRemoteObjects(ctx, batch[i])
			return err
		}); err != nil {
			return reason.Errorf(reason.ReplicaFailed, "check the objects in %s: %v", storage.Location, err)
		}

		check.pending = check.pending[len(batch):]
		for i, result := range results {
			if lost := result.GetObject(); lost != nil {
				return refuse(fmt.Sprintf("topic %s, partition %d: %s", batch[i].GetTopic(), batch[i].GetPartition(),
					lost.GetProblem()))
			}

			check.objects += result.GetCheckedObjects()
			if batch[i].FromOffset = result.GetNextOffset(); batch[i].GetFromOffset() != 0 {
				check.pending = append(check.pending, batch[i])
			}
		}
	}
	if check.objects == 0 {
		return nil
	}

	err := storage.CheckCopyOwner(claimed)
	if errors.Is(err, tiering.ErrOutdatedCopy) {
		return refuse(err.Error())
	}
	if err != nil {
		return reason.Errorf(reason.ReplicaFailed, "%v", err)
	}
	return nil
}

// checkCopyOfObjects reads the last section of a partition's next objects, which shows a missing or
// truncated copy. It records no loss, because the claimed location still has the objects.
func (a *Admin) checkCopyOfObjects(
	ctx context.Context, h *dispatch.ReplicaHandle, from raftcore.Offset, location string,
) (*multiraftv1.VerifyRemoteObjectsResponse, error) {
	if err := a.logs.AwaitLinearizable(ctx, h); err != nil {
		return nil, err
	}
	if a.monitor == nil || a.monitor.storage.Location != location {
		return nil, reason.InvalidField("copy_location", "node %d has another --remote-storage than %.200q",
			a.deps.Backend.Node(), location)
	}

	select {
	case a.verifySlot <- struct{}{}:
		defer func() { <-a.verifySlot }()
	case <-ctx.Done():
		return nil, reason.Errorf(reason.ReplicaFailed, "the node is busy with another verification")
	}

	resp := new(multiraftv1.VerifyRemoteObjectsResponse)
	var objects []*partition.RemoteObject
	for bytes := int64(0); len(objects) < concurrentReadsMax && bytes < verifiedBytesMax; {
		o, err := firstObjectAfter(a.logs, h, from)
		if err != nil {
			return nil, reason.Errorf(reason.ReplicaFailed, "%v", err)
		}
		if o == nil {
			from = 0
			break
		}
		objects, from, bytes = append(objects, o), o.To(), bytes+o.Sections[len(o.Sections)-1].Bytes
	}

	losses := make([]error, len(objects))
	if err := async.Try(ctx, concurrentReadsMax, len(objects), func(_ context.Context, i int) error {
		_, err := a.monitor.storage.Section(objects[i], len(objects[i].Sections)-1)
		if tiering.IsLost(err) {
			losses[i] = err
			return nil
		}
		return err
	}); err != nil {
		return nil, reason.Errorf(reason.ReplicaFailed, "%v", err)
	}

	resp.NextOffset, resp.CheckedObjects = int64(from), uint64(len(objects))
	if i := slices.IndexFunc(losses, tiering.IsLost); i >= 0 {
		resp.Object = objectToAPI(objects[i], h.Group, losses[i].Error())
	}
	return resp, nil
}
