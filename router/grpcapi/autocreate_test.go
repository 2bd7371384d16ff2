package grpcapi

import (
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// autoCreateBlockCalls returns a call for each RPC that blocks or unblocks the automatic creation
// of the named topic. These RPCs require cluster version 8.
func (r *rpcErrorFixture) autoCreateBlockCalls(name string) map[string]func() error {
	return map[string]func() error{
		"AdminService.BlockAutoCreate": func() error {
			_, err := r.adminClient.BlockAutoCreate(r.ctx, &multiraftv1.BlockAutoCreateRequest{
				Blocks: []*multiraftv1.AutoCreateBlock{{Name: name}},
			})
			return err
		},
		"AdminService.UnblockAutoCreate": func() error {
			_, err := r.adminClient.UnblockAutoCreate(r.ctx, &multiraftv1.UnblockAutoCreateRequest{Name: name})
			return err
		},
	}
}

func (r *rpcErrorFixture) addAutoCreateBlockCases() {
	r.addCase("AdminService.BlockAutoCreate", reason.InvalidArgument, func() error {
		_, err := r.adminClient.BlockAutoCreate(r.ctx, &multiraftv1.BlockAutoCreateRequest{
			Blocks: make([]*multiraftv1.AutoCreateBlock, metadata.AutoCreateBlocksPerCommandMax+1),
		})
		return err
	})

	for rpc, call := range r.autoCreateBlockCalls("u") {
		r.addReplicaErrorCases(rpc, call)
		r.addCase(rpc, reason.InvalidArgument, r.autoCreateBlockCalls("")[rpc])
		r.addCase(rpc, reason.InvalidArgument, r.autoCreateBlockCalls("not a name")[rpc])
	}
}

// The test checks the blocklist of topic names that must not be created automatically:
//   - The metadata leader enforces the blocklist, because the requesting node's copy may be stale.
//   - ListAutoCreateBlocks returns only the names that the caller may describe.
func TestAutoCreateBlocklist(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := newAuthFixture(t)
		root := g.contextAs("root")
		_, err := g.adminClient.BlockAutoCreate(root, &multiraftv1.BlockAutoCreateRequest{
			Blocks: []*multiraftv1.AutoCreateBlock{{Name: "secret"}, {Name: "visible"}},
		})
		must(t, err)
		_, err = g.adminClient.CreateTopic(root, &multiraftv1.CreateTopicRequest{
			Name:       "secret",
			Partitions: 1,
			Replicas:   1,
			RequestId:  make([]byte, metadata.RequestIDBytes),
			AutoCreate: true,
		})

		wantReason(t, err, reason.InvalidArgument)
		g.changeACLs([]*multiraftv1.AccessRule{parseACL("describe topic:visible", false)}, nil)
		list, err := g.adminClient.ListAutoCreateBlocks(g.contextAs("ada"), &multiraftv1.ListAutoCreateBlocksRequest{})
		must(t, err)
		if got := list.GetBlocks(); len(got) != 1 || got[0].GetName() != "visible" {
			t.Errorf("ListAutoCreateBlocks() as a user who may describe one topic = %v, want only \"visible\"", got)
		}
	})
}
