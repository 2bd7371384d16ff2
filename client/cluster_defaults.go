package client

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// ClusterDefaults returns the cluster-wide defaults that are set, under the names of Kafka's broker
// settings. docs/topics.md#cluster-wide-defaults lists them.
func (c *Client) ClusterDefaults(ctx context.Context) (map[string]string, error) {
	resp, err := callRPC(ctx, &c.rpcClient, "read the cluster-wide defaults",
		multiraftv1.AdminServiceClient.DescribeClusterDefaults, &multiraftv1.DescribeClusterDefaultsRequest{})
	return resp.GetDefaults(), err
}

// AlterClusterDefaults sets and resets cluster-wide defaults, all or none, and returns the defaults
// that are then set. It never changes the retention of an existing topic.
func (c *Client) AlterClusterDefaults(
	ctx context.Context, set map[string]string, reset ...string,
) (map[string]string, error) {
	const operation = "change the cluster-wide defaults"

	req := &multiraftv1.AlterClusterDefaultsRequest{Changes: settingsToProto(set)}
	for _, name := range reset {
		req.Changes = append(req.Changes, &multiraftv1.TopicSetting{Name: name})
	}

	resp, err := callRPC(ctx, &c.rpcClient, operation, multiraftv1.AdminServiceClient.AlterClusterDefaults, req)
	return resp.GetDefaults(), err
}
