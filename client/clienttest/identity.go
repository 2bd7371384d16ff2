package clienttest

import (
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	clusterIDHeader              = "multiraft-cluster"
	disasterRecoveryIDHeaderName = "multiraft-recovery"
)

// SetID changes the cluster ID.
func (c *Cluster) SetID(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clusterID = id
}

// SetRecovery simulates a cluster that was rebuilt with "multiraftd recover". Nodes report the
// given number in every response as the ID of that disaster recovery.
//
// With 0, nodes report no recovery ID. A real node does the same if its cluster was never
// recovered, or if its data predates the first recovery.
func (c *Cluster) SetRecovery(number uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastDisasterRecoveryID = ""
	if number > 0 {
		c.lastDisasterRecoveryID = strconv.FormatUint(number, 10)
	}
}

// SetLogin makes nodes reject every request with LOGIN_FAILED unless it has these credentials. An
// empty user disables authentication, which is the default.
func (c *Cluster) SetLogin(user, password string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requiredAuthHeader = ""
	if user != "" {
		c.requiredAuthHeader = "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
	}
}

// authInterceptor checks the credentials and the cluster ID of every request.
type authInterceptor struct{ cluster *Cluster }

func (i authInterceptor) interceptUnary(
	ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler,
) (any, error) {
	if err := i.checkAuthAndClusterID(ctx); err != nil {
		return nil, err
	}
	return handler(ctx, req)
}

func (i authInterceptor) interceptStream(
	srv any, rpc grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler,
) error {
	if err := i.checkAuthAndClusterID(rpc.Context()); err != nil {
		return err
	}
	return handler(srv, rpc)
}

// checkAuthAndClusterID rejects a request that has wrong credentials or the wrong cluster ID. It
// also adds the cluster ID, and the disaster recovery ID from SetRecovery, to the response header.
func (i authInterceptor) checkAuthAndClusterID(ctx context.Context) error {
	i.cluster.mu.Lock()
	id := i.cluster.clusterID
	login := i.cluster.requiredAuthHeader
	recovery := i.cluster.lastDisasterRecoveryID
	i.cluster.mu.Unlock()

	if login != "" && !slices.Contains(metadata.ValueFromIncomingContext(ctx, "authorization"), login) {
		return toStatusError(newAppendError(codes.Unauthenticated, "LOGIN_FAILED", "user or password is wrong", 0))
	}

	header := metadata.Pairs(clusterIDHeader, id)
	if recovery != "" {
		header.Set(disasterRecoveryIDHeaderName, recovery)
	}
	if err := grpc.SetHeader(ctx, header); err != nil {
		return err
	}

	for _, wanted := range metadata.ValueFromIncomingContext(ctx, clusterIDHeader) {
		if wanted != id {
			return toStatusError(&multiraftv1.AppendError{
				Code:     int32(codes.FailedPrecondition),
				Reason:   "WRONG_CLUSTER",
				Message:  fmt.Sprintf("this node belongs to cluster %q, and the call is for cluster %q", id, wanted),
				Metadata: map[string]string{"cluster_id": id},
			})
		}
	}

	return nil
}
