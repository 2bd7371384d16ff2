package grpcapi

import (
	"context"
	"testing"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

type accessChange func(ctx context.Context, d *broker.Local, user string) error

// A lagging follower must acknowledge a change to the users or ACLs only after it has applied that
// change, and not after it has applied an earlier one.
func TestDirectAccessChangeWaitsUntilApplied(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for name, change := range map[string]accessChange{
		"AlterUser": func(ctx context.Context, d *broker.Local, user string) error {
			quota := &multiraftv1.UserQuota{AppendBytes: 1 << 20}
			return d.AlterUser(ctx, &multiraftv1.AlterUserRequest{Name: user, Partly: true, Quota: quota})
		},
		"ChangeRules": func(ctx context.Context, d *broker.Local, user string) error {
			rule := acl.Rule{Principal: "User:" + user, Host: "*", Operation: acl.Read}
			rule.Kind = acl.Topic
			rule.Name = "t"
			return d.ChangeRules(ctx, []acl.Rule{rule}, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.WithFakeClock(t, func(t *testing.T) { testAccessChangeOnLaggingFollower(t, change) })
		})
	}
}

func testAccessChangeOnLaggingFollower(t *testing.T, change accessChange) {
	ctx := testkit.Context(t)
	c := newCluster(t, 2)
	leader := c.nodes[1]
	follower := c.nodes[2]
	if h, _ := leader.core.Table().Replica(raftcore.MetadataGroup); h.Status.Load().Leader != leader.id {
		leader, follower = follower, leader
	}

	awaitTable := func(revision uint64) (table *dispatch.Table) {
		testkit.Eventually(t, "the follower has applied the change", func() bool {
			table = follower.core.Table()
			return table.Meta.Access().Revision() == revision
		})
		return table
	}

	visibleTable := &follower.interceptingCore.frozenTable
	visibleTable.Store(awaitTable(0))
	must(t, change(ctx, leader.direct(), "ada"))
	afterFirstChange := awaitTable(1)

	result := make(chan error, 1)
	go func() { result <- change(ctx, follower.direct(), "bob") }()
	awaitTable(2)

	visibleTable.Store(afterFirstChange)
	testkit.AdvanceClock(t, time.Second)
	if len(result) > 0 {
		t.Fatalf("the second change returned %v while only the first was visible, want it to wait", <-result)
	}

	visibleTable.Store(nil)
	must(t, <-result)
}
