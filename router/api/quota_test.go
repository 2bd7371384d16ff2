package api

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// late admits appends that are due so many seconds from now.
func (q *queued) late(names string, seconds ...int) (ps []*proposal) {
	h := &dispatch.Hosted{}
	for i, s := range seconds {
		p := &proposal{hosted: h, node: q.admission, bytes: 1, wait: time.Duration(s) * time.Second, to: ending{q, names[i : i+1]}}
		p.msg.Payload, p.msg.Reply = []byte(names[i:i+1]), p
		must(q.log.t, p.admit(time.Now()))
		ps = append(ps, p)
	}
	return ps
}

func TestAppendsAboveAQuotaWaitForTheirTimeInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, held := newQueued(t), new(atomic.Int64)
		l := &lateAppends{disk: &q.disk, held: held, clock: func() int64 { return 7 }}
		after := func(d time.Duration, want string) {
			t.Helper()
			<-time.After(d) // by the clock that the test has to itself
			synctest.Wait()
			l.mu.Lock() // under which the others are sent
			defer l.mu.Unlock()
			q.log.want(want)
		}
		l.send(q.late("ab", 0, 0))
		after(0, "a b")
		l.send(q.late("cde", 0, 1, 3))
		after(0, "a b c")
		l.send(q.late("f", 0)) // its quota has been raised, and it is behind the others
		after(time.Second-1, "a b c")
		after(1, "a b c d")
		if held.Load() != 2 {
			t.Errorf("%d bytes are held", held.Load())
		}
		after(2*time.Second, "a b c d e f")
		l.send(q.late("g", 3600))
		l.hurry()
		after(0, "a b c d e f g")
		if since := q.log.taken[6].Since; since != 7 {
			t.Errorf("it has been with the node since %d", since)
		}
		q.log.write(7)
		if q.empty(); held.Load() != 0 || l.waiting.Load() != 0 {
			t.Errorf("%d bytes are held of %d appends", held.Load(), l.waiting.Load())
		}
	})
}

// limit gives all that have no quota of their own one, and waits until this node knows.
func (n *testNode) limit(ctx context.Context, q *multiraftv1.UserQuota) {
	n.t.Helper()
	before := n.core.Table().Meta.Access().Revision()
	_, err := multiraftv1.NewAccessServiceClient(n.client).AlterUser(ctx, &multiraftv1.AlterUserRequest{Quota: q})
	must(n.t, err)
	testkit.Eventually(n.t, "the quota is known", func() bool { return n.core.Table().Meta.Access().Revision() > before })
}

// addQuotas comes when the cluster has users.
func (r *errorRig) addQuotas() {
	nobody := access.With(r.ctx, access.Caller{})
	over := func(use access.Use, call func() error) func() error {
		return func() error {
			r.limit(r.ctx, &multiraftv1.UserQuota{AppendBytes: 1, ReadBytes: 1})
			defer r.limit(r.ctx, &multiraftv1.UserQuota{})
			r.services.cfg.Quotas.Count(nobody, use, 3600)
			return call()
		}
	}
	r.add("LogService.AppendOnce", reason.QuotaExceeded, over(access.Appends, func() error {
		return r.both(batchItem(0, r.topic, 0, batch(r.t, recordbatch.None, "v")))
	}))
	r.add("LogService.Read", reason.QuotaExceeded, over(access.Reads, func() error {
		rpc, err := r.log.Read(r.ctx, fromStart(r.topic, 0))
		if err == nil {
			_, _, err = values(r.t, rpc)
		}
		return err
	}))
}

func TestWhatANodePassesOnCountsForItsUserWhereItIsStoredAndRead(t *testing.T) {
	t.Parallel()
	c, ctx := newCluster(t, 2), testkit.Context(t)
	topic := c.nodes[1].createTopic(ctx, "t", 1, 1)
	for _, n := range c.nodes {
		n.core.Raise(raftcore.Version5)
		testkit.Eventually(t, "the cluster has users", func() bool { return n.core.Version() >= raftcore.Version5 })
	}
	owed := func(n *testNode, use access.Use) time.Duration {
		return n.services.cfg.Quotas.Owed(access.With(ctx, access.Caller{User: "ada"}), use)
	}
	at, other := c.nodes[1], c.nodes[2]
	if firstHosted(at) == nil {
		at, other = other, at
	}
	(&guarded{testNode: at, ctx: ctx, access: multiraftv1.NewAccessServiceClient(at.client)}).createUser(ctx, "ada")
	at.limit(ctx, &multiraftv1.UserQuota{AppendBytes: 1, ReadBytes: 1})
	testkit.Eventually(t, "the other node knows the quota", func() bool { return other.core.Table().Meta.Access().QuotaOf("ada") != nil })
	ada := (&guarded{ctx: ctx}).as("ada")
	_, err := other.log.AppendOnce(ada, &multiraftv1.AppendOnceRequest{Item: batchItem(0, topic, 0, batch(t, recordbatch.None, "v"))})
	must(t, err)
	rpc, err := other.log.Read(ada, fromStart(topic, 0))
	must(t, err)
	_, _, err = values(t, rpc)
	must(t, err)
	for _, use := range []access.Use{access.Appends, access.Reads} {
		if here, there := owed(at, use), owed(other, use); here == 0 || there != 0 {
			t.Errorf("%s: ada owes %v where it happened, and %v where it was asked for", use, here, there)
		}
	}
}
