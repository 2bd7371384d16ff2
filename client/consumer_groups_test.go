package client

import (
	"errors"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func TestConsumerGroupCommitAndDelete(t *testing.T) {
	cluster, c := startCluster(t, 2)
	ctx := testContext(t)
	cluster.CreateTopic("t", 2)
	for _, o := range []*multiraftv1.OffsetToCommit{
		{TopicId: 1, Partition: 1, Offset: 3},
		{TopicId: 1, Offset: 5},
		{TopicId: 1, Partition: 1, Offset: 4},
	} {
		if err := c.CommitOffsets(ctx, "g", o); err != nil {
			t.Fatal(err)
		}
	}

	d, err := c.DescribeConsumerGroup(ctx, "g")
	if at := d.GetPositions(); err != nil || len(at) != 2 || at[0].GetCommitted() != 5 || at[1].GetCommitted() != 4 {
		t.Fatalf("DescribeConsumerGroup() = %v, %v, want committed offsets 5 and 4", d, err)
	}

	d.Members = append(d.Members, &multiraftv1.ConsumerGroupMember{MemberId: "m"})
	cluster.SetConsumerGroup(d)
	if err := c.CommitOffsets(ctx, "g", &multiraftv1.OffsetToCommit{TopicId: 1}); !errors.Is(err, ConsumerGroupInUse) {
		t.Errorf("commit for an active group: got %v, want ConsumerGroupInUse", err)
	}
	if err := c.DeleteConsumerGroup(ctx, "g"); !errors.Is(err, ConsumerGroupInUse) {
		t.Errorf("deleting an active group: got %v, want ConsumerGroupInUse", err)
	}

	d.Members = nil
	cluster.SetConsumerGroup(d)
	if err := c.DeleteConsumerGroup(ctx, "g"); err != nil {
		t.Error(err)
	}
	if all, err := c.ListConsumerGroups(ctx); err != nil || len(all) != 0 {
		t.Errorf("ListConsumerGroups() after the deletion = %v, %v, want no groups", all, err)
	}
}
