package client

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// ListAutoCreateBlocks lists the topic names that the cluster does not auto-create for Kafka
// clients. The cluster blocks a name when it rejects a Kafka CreateTopics request for that name
// because of the topic configs. Creating the topic, for example with [Client.CreateTopic], ends the
// block.
func (c *Client) ListAutoCreateBlocks(ctx context.Context) (*multiraftv1.ListAutoCreateBlocksResponse, error) {
	return callRPC(ctx, &c.rpcClient, "list blocked topic names",
		multiraftv1.AdminServiceClient.ListAutoCreateBlocks, &multiraftv1.ListAutoCreateBlocksRequest{})
}

// Unblock selects the topic names for [Client.UnblockAutoCreate]. Set exactly one field.
type Unblock struct {
	// Name selects one topic name.
	Name string
	// All selects every name that is blocked from auto-creation. That includes the names that the
	// cluster omits when it lists blocked names, because that list has a size limit.
	All bool
}

// UnblockAutoCreate lets Kafka clients auto-create the selected topics again, with the default
// settings. See [Client.ListAutoCreateBlocks] for how a topic name gets blocked. Unblocking a name
// that is not blocked is not an error.
func (c *Client) UnblockAutoCreate(ctx context.Context, u Unblock) (*multiraftv1.UnblockAutoCreateResponse, error) {
	return callRPC(ctx, &c.rpcClient, "unblock topic auto-creation",
		multiraftv1.AdminServiceClient.UnblockAutoCreate,
		&multiraftv1.UnblockAutoCreateRequest{Name: u.Name, All: u.All})
}
