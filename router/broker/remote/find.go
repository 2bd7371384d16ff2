package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/reason"
)

// concurrentFindsMax bounds the requests to the bucket that FindRemoteObject has in flight.
const concurrentFindsMax = 32

// FindRemoteObject reports whether this node's bucket has an object.
func (a *Admin) FindRemoteObject(
	ctx context.Context, req *multiraftv1.FindRemoteObjectRequest,
) (*multiraftv1.FindRemoteObjectResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, a.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	if !tiering.IsFindable(req.GetName()) {
		return nil, reason.InvalidField("name", "%.80q is not the name of an object of tiered storage", req.GetName())
	}

	err = a.find(ctx, req.GetName())
	resp := &multiraftv1.FindRemoteObjectResponse{NodeId: uint64(a.deps.Backend.Node()), Found: err == nil}
	if err != nil {
		resp.Problem, resp.Missing = err.Error(), errors.Is(err, tiering.ErrObjectMissing)
	}

	// The caller may find a majority without this node. A probe can be missing because its test has ended.
	if _, _, hasRecords := tiering.PartitionOfObject(req.GetName()); err != nil && hasRecords && a.monitor != nil {
		a.monitor.failedFinds.Add(1)
	}
	return resp, nil
}

func (a *Admin) find(ctx context.Context, name string) error {
	if a.monitor == nil {
		return errors.New("the node has no --remote-storage")
	}

	select {
	case a.findSlots <- struct{}{}:
	case <-ctx.Done():
		return errors.New("the node is waiting for too many requests to its object store")
	}
	defer func() { <-a.findSlots }()

	return a.monitor.storage.Find(name)
}

// findAtPeers implements tiering.Storage.FindAtPeers.
func (m *Monitor) findAtPeers(name string, peers []raftcore.NodeID, needed int) error {
	// The remaining requests continue after the return, so that every node notices a miss.
	results := make(chan error, len(peers))
	for _, n := range peers {
		go func() { results <- m.findAtPeer(name, n) }()
	}

	var cause error
	found, missing := 0, 0
	for range peers {
		err := <-results
		if err == nil {
			found++
		} else if errors.Is(err, tiering.ErrObjectMissing) {
			missing++
		}

		if found == needed || missing > needed {
			return err
		}
		cause = cmp.Or(cause, err)
	}
	return errors.New(cause.Error()) // must not match ErrObjectMissing
}

func (m *Monitor) findAtPeer(name string, n raftcore.NodeID) error {
	ctx, cancel := request.WithDefaultTimeout(access.ContextWithoutCaller(m.deps.CallTracker.DrainStartedCtx))
	defer cancel()

	resp, err := request.ForwardToNode[multiraftv1.FindRemoteObjectResponse](ctx, m.deps.Routes, request.Origin{}, n,
		request.ConnLostSafeToRetry, &multiraftv1.FindRemoteObjectRequest{Name: name})
	switch {
	case err != nil:
		return fmt.Errorf("node %d does not respond: %w", n, err)
	case resp.GetNodeId() != uint64(n):
		return fmt.Errorf("the client address of node %d leads to node %d", n, resp.GetNodeId())
	case resp.GetMissing():
		return fmt.Errorf("node %d: %w", n, tiering.ErrObjectMissing)
	case !resp.GetFound():
		return fmt.Errorf("node %d: %s", n, resp.GetProblem())
	}
	return nil
}
