package client

import (
	"context"
	"fmt"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// DeleteRecords permanently deletes the records of a partition before an offset. It takes the topic's
// ID, so that it cannot affect a newer topic with the same name.
func (c *Client) DeleteRecords(ctx context.Context, topicID uint64, partition uint32, before int64) error {
	req := &multiraftv1.DeleteRecordsRequest{TopicId: topicID, Partition: partition, BeforeOffset: before}
	_, err := callRPC(ctx, &c.rpcClient,
		fmt.Sprintf("delete the records of partition %d before offset %d", partition, before),
		multiraftv1.AdminServiceClient.DeleteRecords, req)
	return err
}
