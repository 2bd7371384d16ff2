package grpcapi

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestBrokerErrorHasGRPCStatus(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		_, err := newSingleNode(t).direct().Topic("missing")
		if st := status.Convert(err); st.Code() != codes.NotFound || len(st.Details()) == 0 {
			t.Errorf("Topic(\"missing\") = status %v with details %v, want NotFound with details",
				st.Code(), st.Details())
		}
	})
}
