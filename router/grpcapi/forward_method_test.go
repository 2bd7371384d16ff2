package grpcapi

import (
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// Forwarding selects the RPC by the type of its request message, so no two RPCs may share a request
// type.
func TestEachRPCHasItsOwnRequestMessage(t *testing.T) {
	rpcs := 0
	for _, d := range serviceDescs {
		rpcs += len(d.Methods) + len(d.Streams)
	}

	if len(methodByRequestType) != rpcs {
		t.Errorf("methodByRequestType has %d request types, want %d (one per RPC)", len(methodByRequestType), rpcs)
	}

	got := methodByRequestType["multiraft.v1.DescribeRequest"]
	want := multiraftv1.LogService_Describe_FullMethodName
	if got != want {
		t.Errorf("DescribeRequest maps to %q, want %q", got, want)
	}
}
