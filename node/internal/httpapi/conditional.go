package httpapi

import (
	"net/url"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	expectedOffsetParameter = "expected_offset"
	// highWatermarkHeader holds the partition's end offset in the response to a failed conditional
	// append.
	highWatermarkHeader = "Multiraft-High-Watermark"
)

// expectedOffsetOf returns the condition of an append to topic t, or nil if the append has none. An
// empty value is an error, so that an unset variable in a script cannot remove the condition.
func expectedOffsetOf(q url.Values, t *multiraftv1.DescribeResponse) (*int64, error) {
	if !q.Has(expectedOffsetParameter) {
		return nil, nil
	}

	text := q.Get(expectedOffsetParameter)
	offset, err := strconv.ParseInt(text, 10, 64)
	if err != nil || offset < 0 {
		return nil, status.Errorf(codes.InvalidArgument,
			"invalid parameter expected_offset=%.100q: use a non-negative number", text)
	}

	if n := t.GetPartitionCount(); n > 1 && q.Get("partition") == "" {
		return nil, status.Errorf(codes.InvalidArgument,
			"expected_offset requires the parameter partition, because topic %s has %d partitions", t.GetName(), n)
	}
	return &offset, nil
}
