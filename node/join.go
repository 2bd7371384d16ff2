package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/grpcapi"
	"github.com/multiraftd/multiraftd/transport/dial"
)

// joiner adds the node to an existing cluster in three steps:
//
//  1. It generates a store ID (a UUID that identifies the data directory) and fsyncs it. The
//     store's state is EMPTY, which means that the node is not a member yet.
//  2. It calls JoinNode on any member of the cluster.
//  3. It fsyncs, in one batch, the cluster ID, the node ID, the members' addresses and an empty
//     replica of the metadata Raft group. The store's state becomes FORMED.
//
// The cluster always assigns the same node ID to the same store ID, so a node can safely repeat the
// join after a crash.
type joiner struct {
	self        store.Node
	kv          store.KV
	memberAddrs []string // peer or client addresses of members
	// usesTLS is true if TLS is configured. The joiner calls the Probe RPC on each address with the
	// TLS settings for peers. That call can fail on a valid client address, whose TLS settings may
	// differ. With TLS, the joiner therefore tries JoinNode even after Probe has failed.
	usesTLS      bool
	joinRequest  *multiraftv1.JoinNodeRequest
	probePeer    func(ctx context.Context, addr string) (*raftv1.ProbeResponse, error)
	callJoinNode func(
		ctx context.Context, addr string, req *multiraftv1.JoinNodeRequest,
	) (*multiraftv1.JoinNodeResponse, error)
	onIdentitySaved func(store.Node)
	onFailure       func(error) // may be nil
	log             *slog.Logger
}

// joinTimeout bounds one JoinNode call. It leaves time for an election in the metadata Raft group.
const joinTimeout = 5 * time.Second

// run tries to join through each address in turn, until the node has joined, the cluster rejects
// it, or ctx is done.
func (j *joiner) run(ctx context.Context) error {
	if j.self.Cluster == "" {
		// Persist the store ID (the data directory's UUID) before joining, so that a retry after a
		// crash uses the same ID.
		b := new(store.Batch)
		store.PutNodeRecord(b, j.self)
		if err := j.kv.Commit(b, true); err != nil {
			return err
		}
	}

	for round := 0; ; round++ {
		var why []string
		for _, addr := range j.memberAddrs {
			resp, err := j.tryJoin(ctx, addr)
			if err == nil {
				return j.saveMembership(resp)
			}
			if refusal := j.fatalJoinError(err); refusal != nil {
				return refusal
			}
			why = append(why, addr+": "+describeJoinError(err))
		}

		if j.onFailure != nil {
			j.onFailure(errors.New(strings.Join(why, "; ")))
		}
		if round%probeRoundsPerLogLine == 0 {
			j.log.Info("joining the cluster", "waiting", strings.Join(why, "; "))
		}

		select {
		case <-ctx.Done():
			return fmt.Errorf("joining the cluster: %s: %w", strings.Join(why, "; "), ctx.Err())
		case <-time.After(probeInterval):
		}
	}
}

func isJoinDenied(err error) bool {
	return status.Code(err) == codes.PermissionDenied || status.Code(err) == codes.Unauthenticated
}

func describeJoinError(err error) string {
	if isJoinDenied(err) {
		return "a joining node needs the --user and --password-file of a user with the cluster-action permission; " +
			"the cluster responded: " + dial.ShortErrorCause(err)
	}
	return dial.ShortErrorCause(err)
}

// tryJoin calls JoinNode on the cluster member at addr. JoinNode is served only on client
// addresses. If addr is a peer address, tryJoin first calls the Probe RPC there to get the member's
// client address.
func (j *joiner) tryJoin(ctx context.Context, addr string) (*multiraftv1.JoinNodeResponse, error) {
	probing, cancel := context.WithTimeout(ctx, probeTimeout)
	probed, err := j.probePeer(probing, addr)
	cancel()
	switch {
	case err == nil && probed.GetState() != raftv1.StoreState_STORE_STATE_FORMED:
		return nil, errors.New("the node at this --join address is not a member of a cluster yet")
	case err == nil && isTooOld(probed):
		return nil, fmt.Errorf("%s: upgrade the cluster first", describeOldPeer(probed))
	case err == nil && probed.GetClientAddr() != "":
		addr = probed.GetClientAddr()
	case err != nil && status.Code(err) != codes.Unimplemented && !j.usesTLS:
		return nil, err
	}

	ctx, cancel = context.WithTimeout(ctx, joinTimeout)
	defer cancel()

	resp, joinErr := j.callJoinNode(ctx, addr, j.joinRequest)
	if joinErr == nil || err == nil || status.Code(err) == codes.Unimplemented || isJoinDenied(joinErr) ||
		j.fatalJoinError(joinErr) != nil {
		return resp, joinErr
	}

	return nil, status.Errorf(codes.Unavailable, "cannot join through this --join address: "+
		"the connection failed both as a peer address (%s) and as a client address (%s)",
		dial.ShortErrorCause(err), dial.ShortErrorCause(joinErr))
}

// fatalJoinError converts a permanent JoinNode error to the error that Start returns. It returns
// nil if the join can be retried.
func (j *joiner) fatalJoinError(err error) error {
	if grpcapi.IsRetriable(err) || status.Code(err) == codes.Unknown {
		return nil
	}

	switch status.Code(err) {
	case codes.FailedPrecondition:
		return &DataError{
			Reason: fmt.Sprintf("the cluster rejected this node: %v. "+
				"Start the node with --join on an empty data directory",
				status.Convert(err).Message()),
		}
	case codes.InvalidArgument:
		return &UsageError{[]string{status.Convert(err).Message()}}
	}

	return nil
}

// saveMembership fsyncs the cluster ID, node ID and peer addresses from a JoinNode response.
func (j *joiner) saveMembership(resp *multiraftv1.JoinNodeResponse) error {
	next := j.self
	next.State = raftv1.StoreState_STORE_STATE_FORMED
	next.Cluster = resp.GetClusterId()
	next.NodeID = raftcore.NodeID(resp.GetNodeId())
	next.Recovery = resp.GetRecovery()

	peers := map[raftcore.NodeID]string{}
	for _, n := range resp.GetNodes() {
		if n.GetNodeId() != resp.GetNodeId() {
			peers[raftcore.NodeID(n.GetNodeId())] = n.GetPeerAddr()
		}
	}

	next.Contacts = FormatBootstrap(peers)
	b := new(store.Batch)
	store.PutNodeRecord(b, next)
	store.PutJoiningReplica(b, raftcore.MetadataGroup, raftcore.ReplicaID(next.NodeID))
	if err := j.kv.Commit(b, true); err != nil {
		return err
	}

	j.self = next
	j.onIdentitySaved(next)
	j.log.Info(fmt.Sprintf("joined cluster %s as node %d", next.Cluster, next.NodeID), "node", next.NodeID,
		"peers", next.Contacts)
	return nil
}

// clusterSetup makes an empty node a cluster member, by bootstrapping or by joining.
type clusterSetup struct {
	*sharedNodeState
	registration *registration
}

// callJoinNode calls JoinNode at a client address.
func (o *clusterSetup) callJoinNode(
	ctx context.Context, addr string, req *multiraftv1.JoinNodeRequest,
) (resp *multiraftv1.JoinNodeResponse, err error) {
	err = o.withAdminClient(addr, func(a multiraftv1.AdminServiceClient) error {
		resp, err = a.JoinNode(o.cfg.withCredentials(ctx), req)
		return err
	})
	return resp, err
}

// withAdminClient runs call on a temporary connection to the admin service at a client address.
func (o *clusterSetup) withAdminClient(addr string, call func(multiraftv1.AdminServiceClient) error) error {
	conn, err := dial.NewNodeConn(addr, grpc.WithContextDialer(o.cfg.Dial),
		grpc.WithTransportCredentials(o.certs.client.Dial(nil, nil)))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // fails only if already closed
	return call(multiraftv1.NewAdminServiceClient(conn))
}
