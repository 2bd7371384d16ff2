package client

import (
	"context"
	"fmt"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// FindCorruptPack searches a compacted partition for a pack (a Raft entry of compacted records) that
// its leader cannot read. One call checks a limited number of packs. Start at offset 0, and repeat
// the call with the response's NextOffset until that is 0.
func (c *Client) FindCorruptPack(
	ctx context.Context, topic string, partition uint32, fromOffset int64,
) (*multiraftv1.FindCorruptPackResponse, error) {
	req := &multiraftv1.FindCorruptPackRequest{Topic: topic, Partition: partition, FromOffset: fromOffset}
	return callRPC(ctx, &c.rpcClient, fmt.Sprintf("find a corrupt pack in %s/%d", topic, partition),
		multiraftv1.AdminServiceClient.FindCorruptPack, req)
}

// DropCorruptPack permanently deletes the records of a pack that [Client.FindCorruptPack] returned.
// It fails with [PackNotLost] if any replica may still have them. It returns the pack, or nil if an
// earlier attempt has already dropped it.
func (c *Client) DropCorruptPack(
	ctx context.Context, req *multiraftv1.DropCorruptPackRequest,
) (pack *multiraftv1.CorruptPack, err error) {
	resp, err := callRPC(ctx, &c.rpcClient, fmt.Sprintf("drop offsets %d-%d of %s/%d",
		req.GetFirstOffset(), req.GetLastOffset(), req.GetTopic(), req.GetPartition()),
		multiraftv1.AdminServiceClient.DropCorruptPack, req)
	return resp.GetPack(), err
}
