package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	gates "github.com/multiraftd/multiraftd/router/access"
)

// guest is a client that is somebody: it appends, reads and commits how far it has come where the node that it calls allows it. It logs in
// by a password, or comes with a certificate.
type guest struct {
	a        *access
	name     string
	password bool
	appends  *producer
	reads    *reader
	commits  int64
	logins   map[uint64]*login // by node
}

// login is a connection to one life of a node, and as whom the guest has come. It stays until the node says that it has ended.
type login struct {
	life int
	user *metav1.User // nil = it has shown a certificate
	as   account
}

func (a *access) invite(i int, name string, topic *topicRequest) {
	g := &guest{a: a, name: name, password: a.rnd.IntN(4) > 0, logins: map[uint64]*login{}}
	g.appends = &producer{w: a.w, id: firstGuestClient + i, log: topic.ledgers[i%len(topic.ledgers)], guest: g}
	g.reads = &reader{w: a.w, id: firstGuestClient + i, logs: topic.ledgers}
	a.w.producers = append(a.w.producers, g.appends)
	g.appends.work()
	g.work()
}

const firstGuestClient = 500

// errDenied is the services' refusal of who may not do what it asks for.
var errDenied = errors.New("no rule allows it")

// work reads, or commits a position, now and then.
func (g *guest) work() {
	w := g.a.w
	if w.still {
		return
	}
	if n := w.anyNode(); n != nil && g.a.rnd.IntN(3) > 0 {
		g.read(n, g.reads.logs[g.a.rnd.IntN(len(g.reads.logs))])
	} else {
		g.commit()
	}
	w.busy(time.Duration(g.a.rnd.Int64N(int64(60*time.Millisecond))), g.work)
}

func (g *guest) read(n *node, l *ledger) {
	if g.may(n, acl.Read, acl.Resource{Kind: acl.Topic, Name: g.a.topics[0]}) {
		g.reads.readAt(n, l, l.first, false)
	}
}

// commit says how far the guest has come, for a group that has no members.
func (g *guest) commit() {
	c := g.a.w.consuming
	if c == nil || c.group == 0 {
		return
	}
	n := g.a.w.leaderOf(c.group)
	if n == nil || !g.may(n, acl.Read, acl.Resource{Kind: acl.Topic, Name: g.a.topics[0]}) {
		return
	}
	g.commits++
	(&member{c: c, at: n}).ask(electionTimeout, func(reply func(error)) coordinator.Request {
		return &coordinator.Commit{Group: "guest-" + g.name, Generation: -1, Reply: reply, Offsets: []*coordinatorv1.Committed{{TopicId: sharedTopic, Offset: g.commits}}}
	}, func(error) {})
}

// may asks a node, as its services do when a call has come in, and holds what it decides against the account. A process that stands still
// decides nothing.
func (g *guest) may(n *node, op acl.Operation, on acl.Resource) bool {
	if !n.up || n.paused || !g.connect(n) {
		return false
	}
	caller := gates.Caller{User: g.name, Host: "10.0.0.1", Login: g.logins[n.id].user}
	err := n.gate.May(gates.With(context.Background(), caller), op, on)
	g.a.w.mix(n.id, uint64(op), uint64(len(fmt.Sprint(err))))
	var denied *gates.Denied
	switch {
	case errors.As(err, &denied) && denied.Unsure:
		g.a.w.fire(unsure, "")
	case errors.As(err, &denied) && denied.Ended:
		g.ended(n)
	default:
		g.judge(n, op, on, err)
	}
	return err == nil
}

// connect logs in, if there is no connection to this life of the node. The guest tries the password that its user has by now.
func (g *guest) connect(n *node) bool {
	if l := g.logins[n.id]; l != nil && l.life == n.life {
		return true
	}
	l := &login{life: n.life}
	if g.password {
		user, known := n.core.Table().Meta.Access().User(g.name)
		right, exists := g.a.latest().accounts[g.name]
		if !known || !exists || keyOf(user) != right.key {
			return false
		}
		l.user, l.as = user, g.a.applied(n).accounts[g.name]
	}
	g.logins[n.id] = l
	return true
}

// ended: the node says that the login holds no more.
func (g *guest) ended(n *node) {
	if g.a.applied(n).accounts[g.name] == g.logins[n.id].as {
		g.a.w.violate("a login ends", "node %d says that %s has another password, or is gone", n.id, g.name)
	}
	delete(g.logins, n.id)
}

// judge holds a decision against the rules that the node has applied, and these against those that others have had since.
func (g *guest) judge(n *node, op acl.Operation, on acl.Resource, err error) {
	w, l, came := g.a.w, g.a.applied(n), g.logins[n.id]
	if l == nil { // it has not read its store yet
		w.violate("a node decides without rules", "node %d: %s, %s %v: %v", n.id, g.name, op, on, err)
		return
	}
	asked := l.on || g.a.insists
	switch want := !asked || l.allows(g.name, op, on); {
	case want != (err == nil):
		w.violate("a node decides otherwise than by the rules that it has applied", "node %d, revision %d: %s, %s %v: %v", n.id, l.revision, g.name, op, on, err)
	case asked && came.user != nil && l.accounts[g.name] != came.as:
		w.violate("a login outlives its password", "node %d, revision %d: %s logged in as %+v, and is %+v", n.id, l.revision, g.name, came.as, l.accounts[g.name])
	case l.revision == 0 && !g.a.insists: // it knows no user, and so not that there may be rules: nodes for which that matters insist
	case l.until > 0 && l.until < w.now-n.informedMax():
		w.violate("a node goes by rules that were changed long ago", "node %d decides by revision %d, which ended at %v", n.id, l.revision, l.until)
	case l.revision < g.a.furthest[n.id]:
		w.violate("a node goes by older rules than before", "node %d decides by revision %d, and has shown %d", n.id, l.revision, g.a.furthest[n.id])
	}
}

// applied is what a node has to go by. Everything that it has to do at this moment is done, unless it is paused.
func (a *access) applied(n *node) *law {
	s := n.status(raftcore.MetadataGroup)
	if s == nil {
		return nil
	}
	return a.at[s.Applied]
}

// informedMax is the time for which a node may go by what it knows, as its clock runs, and a moment more: that counts milliseconds.
func (n *node) informedMax() time.Duration {
	return time.Duration(float64(n.w.access.informedMax)/n.drift) + 2*time.Millisecond
}

// disagree says which member of the cluster does not show the latest rules, or does not know that it has them.
func (a *access) disagree() string {
	l := a.w.leaderOf(raftcore.MetadataGroup)
	if l == nil {
		return a.w.leaderless(raftcore.MetadataGroup)
	}
	for _, m := range l.core.Table().Meta.Nodes() {
		n := a.w.node(raftcore.NodeID(m.GetNodeId()))
		if n == nil || !n.up {
			return fmt.Sprintf("node %d is not there", m.GetNodeId())
		}
		if shows := n.core.Table().Meta.Access().Revision(); shows != a.latest().revision || !n.core.Informed() {
			return fmt.Sprintf("node %d shows revision %d of %d, informed: %v", n.id, shows, a.latest().revision, n.core.Informed())
		}
	}
	return ""
}
