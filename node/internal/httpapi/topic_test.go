package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const widePartitions = 100

// wideTopicConn describes one topic, and counts the partitions in its responses.
type wideTopicConn struct {
	grpc.ClientConnInterface
	omitsCount bool // as release 0.6.0 does
	described  int
}

func (c *wideTopicConn) Invoke(_ context.Context, _ string, req, reply any, _ ...grpc.CallOption) error {
	selected, resp := req.(*multiraftv1.DescribeRequest).GetPartitions(), reply.(*multiraftv1.DescribeResponse)
	for p := range uint32(widePartitions) {
		if len(selected) == 0 || slices.Contains(selected, p) {
			resp.Partitions = append(resp.Partitions, &multiraftv1.PartitionInfo{Partition: p})
		}
	}

	if len(resp.GetPartitions()) == 0 {
		return status.Error(codes.NotFound, "no such partition")
	}
	if !c.omitsCount {
		resp.PartitionCount = widePartitions
	}
	c.described += len(resp.GetPartitions())
	return nil
}

func TestResolveTopicDescribesOnePartition(t *testing.T) {
	for _, test := range []struct {
		method, query string
		omitsCount    bool
		wantDescribed int
		want          string // the partition and the count, or a part of the error
	}{
		{http.MethodGet, "partition=7", false, 1, "7 of 100"},
		{http.MethodPost, "partition=7", false, 1, "7 of 100"},
		{http.MethodPost, "", false, 1, "-1 of 100"},
		{http.MethodPost, "", true, 1 + widePartitions, "-1 of 100"},
		{http.MethodGet, "", false, widePartitions, "-1 of 100"},
		{http.MethodGet, "partition=100", false, 1, "has partitions 0 to 99"},
		{http.MethodGet, "partition=4294967296", false, 1, "has partitions 0 to 99"},
		{http.MethodPost, "partition=-1", false, 1, "has partitions 0 to 99"},
	} {
		conn := &wideTopicConn{omitsCount: test.omitsCount}
		r := httptest.NewRequest(test.method, "/?"+test.query, nil)
		topic, partition, err := New(conn).resolveTopic(r, r.URL.Query())

		got := fmt.Sprintf("%d of %d, %v", partition, topic.GetPartitionCount(), err)
		if !strings.Contains(got, test.want) || conn.described != test.wantDescribed {
			t.Errorf("resolveTopic(%+v) = %s after describing %d partitions, want the case's result",
				test, got, conn.described)
		}
	}
}
