package api

import (
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// forwarder.Call chooses the RPC from the type of the request, so no two RPCs may share one.
func TestEachRPCHasItsOwnRequestMessage(t *testing.T) {
	rpcs := 0
	for _, d := range serviceDescs {
		rpcs += len(d.Methods) + len(d.Streams)
	}
	if len(methodByRequest) != rpcs {
		t.Errorf("%d request messages for %d RPCs", len(methodByRequest), rpcs)
	}
	if got, want := methodByRequest["multiraft.v1.DescribeRequest"], multiraftv1.LogService_Describe_FullMethodName; got != want {
		t.Errorf("DescribeRequest maps to %q, want %q", got, want)
	}
}
