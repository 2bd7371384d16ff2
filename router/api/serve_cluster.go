package api

import (
	"context"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/multiraftd/multiraftd/router/reason"
)

// clusterKey has the id of a cluster: in a call, of the one that it is for; in the answer, of the one that gives it.
//
// Ids of topics and nodes are numbers, and another cluster may give out the same ones. When it comes to have our addresses,
// what is meant for a topic here would go into whichever has its id there. So clients name the cluster that they have
// learned ids from, and nodes do when they forward. A call that names none is not checked.
const clusterKey = "multiraft-cluster"

// ForCluster returns a context whose calls no other cluster serves.
func ForCluster(ctx context.Context, id string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, clusterKey, id)
}

// IsWrongCluster says whether another cluster has refused such a call.
func IsWrongCluster(err error) bool {
	return err != nil && fromStatus(err).reason == reason.WrongCluster
}

// recoveryKey has the number of the cluster's latest recovery from a minority of its disks: in a call, the highest that its client has met;
// in the answer, the node's own. Absent = there was none. Old disks that come back may be a majority among themselves, and then nobody
// but their callers can know that they are not the cluster any more.
const recoveryKey = "multiraft-recovery"

// cluster is the cluster that a server belongs to, by its id, and the latest recovery that the server's store has been through. Its
// interceptors tell both, and keep calls for other clusters from the services.
type cluster struct {
	id       string
	recovery uint64
}

func (c cluster) unary(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if err := c.meet(ctx); err != nil {
		return nil, err
	}
	return handler(ctx, req)
}

func (c cluster) stream(srv any, rpc grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	if err := c.meet(rpc.Context()); err != nil {
		return err
	}
	return handler(srv, rpc)
}

func (c cluster) meet(ctx context.Context) error {
	told := metadata.Pairs(clusterKey, c.id)
	if c.recovery > 0 {
		told.Set(recoveryKey, strconv.FormatUint(c.recovery, 10))
	}
	if err := grpc.SetHeader(ctx, told); err != nil {
		return err
	}
	md, _ := metadata.FromIncomingContext(ctx)
	return c.mayServe(md)
}

// mayServe refuses a call that is for another cluster, or for this one as it is after a recovery without the disk here.
func (c cluster) mayServe(md metadata.MD) error {
	for _, met := range md.Get(recoveryKey) {
		if later, err := strconv.ParseUint(met, 10, 64); err == nil && later > c.recovery {
			f := fail(reason.WrongCluster, "this node was left out of a disaster recovery (multiraftd recover) of cluster %q; do not use this node's data directory again", c.id)
			f.metadata = map[string]string{"cluster_id": c.id}
			return f
		}
	}
	for _, wanted := range md.Get(clusterKey) {
		if wanted != "" && wanted != c.id {
			// Clients, including released ones, match "and the call is for cluster" to add advice.
			f := fail(reason.WrongCluster, "this node belongs to cluster %q, and the call is for cluster %.64q", c.id, wanted)
			f.metadata = map[string]string{"cluster_id": c.id}
			return f
		}
	}
	return nil
}
