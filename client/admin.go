package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// Describe returns a topic's ID and the leader, replicas and offsets of the given partitions, or of
// all partitions if none are given. If linearizable is true, each high watermark comes from the
// partition's leader and is current. Otherwise the offsets may be slightly stale, or -1 if unknown.
func (c *Client) Describe(
	ctx context.Context, topic string, linearizable bool, partitions ...uint32,
) (*multiraftv1.DescribeResponse, error) {
	return c.describeOn(ctx, 0, topic, linearizable, partitions...)
}

// describeOn asks the given node first, unless that is 0.
func (c *Client) describeOn(
	ctx context.Context, node uint64, topic string, linearizable bool, partitions ...uint32,
) (*multiraftv1.DescribeResponse, error) {
	req := &multiraftv1.DescribeRequest{
		Topic:        &multiraftv1.DescribeRequest_Name{Name: topic},
		Linearizable: linearizable,
		Partitions:   partitions,
	}

	call := unaryRequest{operationName: "describe " + topic, preferredNodeID: node}
	resp, err := callRPCWith(ctx, &c.rpcClient, call, multiraftv1.LogServiceClient.Describe, req)
	if err != nil {
		return nil, err
	}

	c.addressBook.setNodeAddrs(resp.GetNodes())
	return resp, nil
}

// ListTopics lists all topics, sorted by name.
func (c *Client) ListTopics(ctx context.Context) ([]*multiraftv1.TopicSummary, error) {
	return c.listTopics(ctx, &multiraftv1.ListTopicsRequest{})
}

// ListTopicsFromLeader is like [Client.ListTopics], but does not accept the list of a node that has
// lost contact with the metadata leader. It retries until the leader responds or ctx ends.
func (c *Client) ListTopicsFromLeader(ctx context.Context) ([]*multiraftv1.TopicSummary, error) {
	return c.listTopics(ctx, &multiraftv1.ListTopicsRequest{RequireLeader: true})
}

func (c *Client) listTopics(
	ctx context.Context, req *multiraftv1.ListTopicsRequest,
) ([]*multiraftv1.TopicSummary, error) {
	resp, err := callRPC(ctx, &c.rpcClient, "list topics", multiraftv1.AdminServiceClient.ListTopics, req)
	return resp.GetTopics(), err
}

// ClusterStatus returns the state of the cluster as seen by the node that serves the request.
func (c *Client) ClusterStatus(ctx context.Context) (*multiraftv1.ClusterStatusResponse, error) {
	return callRPC(ctx, &c.rpcClient, "get cluster status", multiraftv1.AdminServiceClient.ClusterStatus,
		&multiraftv1.ClusterStatusRequest{})
}

// ClusterHealth reports whether the cluster is healthy. For each problem, the response gives the
// cause and a suggested fix.
//
// If the node that responds cannot reach a majority of the nodes, ClusterHealth asks the other known
// addresses. It returns the first node's report only if no node of a majority responds. The first
// problem in that report has the kind "node-in-minority".
func (c *Client) ClusterHealth(ctx context.Context) (*multiraftv1.ClusterHealthResponse, error) {
	var resp *multiraftv1.ClusterHealthResponse
	var asked *grpc.ClientConn
	request := unaryRequest{
		operationName:  "get cluster health",
		attemptTimeout: rpcAttemptTimeout,
		call: func(ctx context.Context, conn *grpc.ClientConn) (err error) {
			asked = conn
			resp, err = multiraftv1.NewAdminServiceClient(conn).ClusterHealth(ctx, &multiraftv1.ClusterHealthRequest{})
			return err
		},
	}
	if err := c.rpcClient.callWithRetries(ctx, request); err != nil || !isMinorityReport(resp) {
		return resp, err
	}

	minorityReport, minorityConn := resp, asked
	for _, addr := range c.rpcClient.addressBook.addrsToTry(0, time.Now()) {
		if conn, err := c.rpcClient.getOrCreateConn(addr); err != nil || conn == minorityConn || ctx.Err() != nil {
			continue
		}

		// An error is not returned, because the minority's report already lists the node as down.
		if err := c.rpcClient.attemptOnNode(ctx, addr, request); err == nil && !isMinorityReport(resp) {
			return resp, nil
		}
	}
	return minorityReport, nil
}

// isMinorityReport reports whether the responding node is cut off from the majority. A node of
// release 0.6.0 sends no kinds, so its report is returned like that of any other node.
func isMinorityReport(resp *multiraftv1.ClusterHealthResponse) bool {
	return slices.ContainsFunc(resp.GetReasons(), func(r *multiraftv1.HealthReason) bool {
		return r.GetKind() == healthkind.NodeInMinority
	})
}

// FinalizeUpgrade raises the cluster version to the highest version that all nodes support, and
// returns that version. After finalization, nodes cannot be rolled back to an earlier build.
func (c *Client) FinalizeUpgrade(ctx context.Context) (version uint32, err error) {
	resp, err := callRPC(ctx, &c.rpcClient, "finalize the cluster upgrade",
		multiraftv1.AdminServiceClient.FinalizeUpgrade, &multiraftv1.FinalizeUpgradeRequest{})
	return resp.GetVersion(), err
}

// DescribeGroup returns the state reported by each replica of a Raft group. Raft group 1 holds the
// cluster metadata.
func (c *Client) DescribeGroup(ctx context.Context, group uint64) (*multiraftv1.DescribeGroupResponse, error) {
	return callRPC(ctx, &c.rpcClient, fmt.Sprintf("describe Raft group %d", group),
		multiraftv1.AdminServiceClient.DescribeGroup, &multiraftv1.DescribeGroupRequest{GroupId: group})
}

// initProducer allocates a new producer ID. Retrying is safe: at worst it wastes an ID.
func (c *rpcClient) initProducer(ctx context.Context) (*multiraftv1.InitProducerResponse, error) {
	return callRPC(ctx, c, "init producer", multiraftv1.LogServiceClient.InitProducer,
		&multiraftv1.InitProducerRequest{})
}
