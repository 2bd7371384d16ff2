package api

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/proto/consumerprotocol"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// member joins a group, and is given partition 0 of a topic. It returns the node that coordinates the group, and the member's id.
func (c *testCluster) member(ctx context.Context, group, topic string) (at *testNode, id string) {
	c.t.Helper()
	testkit.Eventually(c.t, "a node coordinates the group", func() bool {
		for _, n := range c.nodes {
			if n.services.Direct(0).Coordinates(group) {
				at = n
			}
		}
		return at != nil
	})
	g, err := at.services.coordinatorOf(group)
	must(c.t, err)
	h, _ := at.core.Table().Hosted(g)
	joined, err := consult(ctx, at.services.seam, h, func(reply func(coordinator.Joined, error)) coordinator.Request {
		return &coordinator.Join{Group: group, NewID: "m", ClientID: "program", Host: "/here", SessionMillis: coordinator.SessionMillisMax, ProtocolType: consumerprotocol.Type,
			Protocols: []*coordinatorv1.Protocol{{Name: "range"}}, Reply: reply}
	})
	must(c.t, err)
	_, err = consult(ctx, at.services.seam, h, func(reply func(coordinator.Synced, error)) coordinator.Request {
		given := consumerprotocol.AppendAssignment(nil, []consumerprotocol.Partitions{{Topic: topic, Partitions: []uint32{0}}})
		return &coordinator.Sync{Group: group, Generation: joined.Generation, Member: joined.Member, Assignments: map[string][]byte{joined.Member: given}, Reply: reply}
	})
	must(c.t, err)
	return at, joined.Member
}

func TestAMemberIsSeenToReadFromWhateverReplicaItDoes(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	ctx := testkit.Context(t)
	topic := c.nodes[1].createTopic(ctx, "t", 1, 3)
	c.nodes[1].append(ctx, topic, 0, "a", "b", "c")
	coordinated(t, c.nodes[1], c.nodes[2], c.nodes[3])
	at, member := c.member(ctx, "g", "t")
	look := func() *standing {
		var all []*standing
		testkit.Eventually(t, "the partition's leader answers", func() bool {
			_, all, _ = at.services.consumerService.lookAtGroups(ctx)
			return len(all) == 1 && all[0].answer != nil
		})
		if p := all[0].position; p.GetMemberId() != member || p.GetEnd() != 3 || p.GetLag() != 3 || p.LagMs == nil || p.GetLagMs() > testkit.Timeout.Milliseconds() {
			t.Errorf("it stands at %v", p)
		}
		return all[0]
	}
	st := look()
	if st.fetched >= 0 {
		t.Errorf("it has fetched %v ago", st.fetched)
	}
	for id, n := range c.nodes { // any of them: the order does not matter
		if id == c.nodes[1].core.Leader(st.group).Node {
			continue
		}
		r, err := n.log.Read(ctx, &multiraftv1.ReadRequest{TopicId: topic, From: &multiraftv1.ReadRequest_Offset{}, MemberId: member})
		must(t, err)
		for ; err == nil; _, err = r.Recv() {
		}
		break
	}
	if st := look(); st.fetched < 0 || st.fetched > testkit.Timeout {
		t.Errorf("it has fetched %v ago", st.fetched)
	}
}

func TestAGroupIsDescribedWithoutItsLagWhereAPartitionsLeaderDoesNotSay(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	ctx := testkit.Context(t)
	topic := c.nodes[1].createTopic(ctx, "t", 1, 1)
	coordinated(t, c.nodes[1], c.nodes[2], c.nodes[3])
	at, _ := c.member(ctx, "g", "t")
	id, err := groupOf(at.core.Table(), topic, 0)
	must(t, err)
	var leader raftcore.NodeID
	testkit.Eventually(t, "the partition has a leader", func() bool { leader = at.core.Leader(id).Node; return leader != 0 })
	if leader == at.id {
		at.move(ctx, &multiraftv1.MovePartitionRequest{Topic: "t", Nodes: []uint64{uint64(at.id%3 + 1)}})
		testkit.Eventually(t, "another node leads it", func() bool { leader = at.core.Leader(id).Node; return leader != 0 && leader != at.id })
	}
	describe := func() (p *multiraftv1.ConsumerPosition) {
		retry(t, func() error {
			d, err := at.services.DescribeConsumerGroup(ctx, &multiraftv1.DescribeConsumerGroupRequest{Group: "g"})
			if err == nil {
				p = d.GetPositions()[0]
			}
			return err
		})
		return p
	}
	testkit.Eventually(t, "the leader says how far it goes", func() bool { return describe().End != nil })
	c.nodes[leader].server.Close()
	if p := describe(); p.End != nil || p.Lag != nil || p.LagMs != nil || p.GetMemberId() == "" {
		t.Errorf("it stands at %v", p)
	}
}

func TestWhoFetchesIsKnownForAWhile(t *testing.T) {
	var f fetches
	now := time.Now()
	program := Fetcher{Client: "program", Host: "here", Conn: "1"}
	asked := Fetcher{Member: "program-1", Client: "program", Host: "here"}
	if _, ok := f.of(asked, now); ok {
		t.Error("nobody has fetched")
	}
	f.note(program, 5, now)
	f.note(program, 9, now)
	other := program
	other.Conn = "2"
	f.note(other, 7, now.Add(time.Second)) // the same program, or one that can't be told apart
	f.note(Fetcher{Member: "another"}, 1, now)
	if l, ok := f.of(asked, now); !ok || l.first != 5 || l.next != 7 || !l.at.Equal(now.Add(time.Second)) {
		t.Errorf("%+v, %v", l, ok)
	}
	f.note(program, 2, now.Add(2*time.Second)) // it begins anew
	if l, _ := f.of(asked, now); l.first != 2 {
		t.Errorf("%+v", l)
	}
	for i := range raftcore.Offset(2 * fetchersMax) {
		f.note(Fetcher{Member: strings.Repeat("m", int(i)+1)}, i, now.Add(time.Minute))
	}
	if len(f.all) != fetchersMax {
		t.Errorf("%d are known", len(f.all))
	}
	if _, ok := f.of(Fetcher{Member: "m"}, now.Add(time.Minute+fetcherForgets+1)); ok || f.all != nil {
		t.Errorf("after a while %d are known", len(f.all))
	}
}
