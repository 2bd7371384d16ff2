package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	gates "github.com/multiraftd/multiraftd/router/access"
)

// access are users and rules of a world, which change while there are faults. Guests call as these users. Each change that the
// log has is followed in an account of its own (rules.go), which the nodes are held against:
//
//	what a node shows     is what the log makes of the changes up to there, and never goes back while it lives
//	what a node decides   is what the rules say that it has applied, and not by rules that were changed informedMax ago or more
//	what is answered      is what happened: a change that was taken is there, one that was refused has changed nothing
type access struct {
	w   *world
	rnd *rand.Rand
	laws
	informedMax time.Duration
	insists     bool              // nodes ask rules, whether the metadata say so or not
	topics      []string          // that there are rules about
	furthest    map[uint64]uint64 // the latest revision that each node has shown, in whichever life
}

// drawAccess draws from a sequence of its own, as drawParting does. Users take a cluster of this build's version.
func drawAccess(w *world, seed uint64) *access {
	rnd := rand.New(rand.NewPCG(seed, 16))
	if rnd.IntN(3) > 0 || w.builds.first != raftcore.VersionKnown {
		return nil
	}
	return &access{w: w, rnd: rnd, laws: newLaws(), informedMax: 2*electionTimeout + time.Duration(rnd.Int64N(int64(3*electionTimeout))), insists: rnd.IntN(2) == 0, furthest: map[uint64]uint64{}}
}

// asked says whether nodes ask rules also where the metadata do not say so.
func (a *access) asked() bool { return a != nil && a.insists }

// found makes the first users, and has rules asked, before there are faults. Then the guests come.
func (a *access) found(topics []*topicRequest) {
	if a == nil || a.w.broken != nil {
		return
	}
	topic := topics[0]
	a.topics = []string{topic.create.GetName()}
	first := &metav1.ChangeAccess{Revision: new(uint64), Authorization: proto.Bool(true), Users: []*metav1.User{userOf("ada", 1), userOf("bob", 1)}, Rules: []*metav1.Rule{a.rule(), a.rule()}}
	for !a.latest().on && a.w.loop.now < foundingMax && a.w.broken == nil {
		a.ask(first)
		a.w.loop.until(a.w.loop.now + electionTimeout/2)
	}
	if !a.w.loop.await(foundingMax, func() bool { return a.latest().on && a.disagree() == "" }) {
		a.w.violate("liveness", "rules are not asked everywhere: %s", a.disagree())
		return
	}
	for i, name := range names {
		a.invite(i, name, topic)
	}
}

// names are those of users that there may be.
var names = []string{"ada", "bob", "eve"}

// change asks for one change now, and later for another, while there are faults. Nobody asks for the same one again.
func (a *access) change() {
	if a == nil || !a.w.faults.faulty || a.w.broken != nil {
		return
	}
	c := a.draw()
	if a.rnd.IntN(2) == 0 { // it was made for what some node shows
		if n := a.w.nodes[a.rnd.IntN(len(a.w.nodes))]; n.up {
			c.Revision = proto.Uint64(n.core.Table().Meta.Access().Revision())
		}
	}
	a.ask(c)
	a.w.loop.after(time.Duration(a.rnd.Int64N(int64(electionTimeout/3))), a.change)
}

// draw makes a change. Some are wrong in one part, and so must not happen at all.
func (a *access) draw() *metav1.ChangeAccess {
	c := &metav1.ChangeAccess{}
	switch name := names[a.rnd.IntN(len(names))]; a.rnd.IntN(12) {
	case 0:
		c.Gone = []string{name}
	case 1, 2: // somebody else gets the name, and perhaps the same password
		c.Gone, c.Users = []string{name}, []*metav1.User{userOf(name, byte(1+a.rnd.IntN(2)))}
	case 3, 4, 5:
		c.Users = []*metav1.User{userOf(name, byte(1+a.rnd.IntN(2)))}
	case 6, 7:
		c.Lifted = a.present()
	default:
		c.Rules = []*metav1.Rule{a.rule(), a.rule()}
	}
	if a.insists && a.rnd.IntN(8) == 0 {
		c.Authorization = proto.Bool(a.rnd.IntN(2) == 0)
	}
	if a.rnd.IntN(8) == 0 {
		c.Users = append(c.Users, userOf(wrongName, 1))
	}
	return c
}

// rule draws one.
func (a *access) rule() *metav1.Rule {
	on := acl.Pattern{Resource: acl.Resource{Kind: acl.Topic, Name: a.topics[a.rnd.IntN(len(a.topics))]}}
	if on.Prefixed = a.rnd.IntN(3) == 0; on.Prefixed {
		on.Name = on.Name[:1]
	}
	return metadata.RuleProto(acl.Rule{
		Principal: metadata.PrincipalOf(append(names, "*")[a.rnd.IntN(len(names)+1)]), Host: acl.AnyHost, Pattern: on,
		Operation: []acl.Operation{acl.Read, acl.Write}[a.rnd.IntN(2)], Deny: a.rnd.IntN(8) == 0,
	})
}

// present draws rules that some node shows, to be taken back.
func (a *access) present() (some []*metav1.Rule) {
	n := a.w.nodes[a.rnd.IntN(len(a.w.nodes))]
	if n.core == nil { // it has never come up
		return nil
	}
	for _, r := range n.core.Table().Meta.Access().Rules().List() {
		if a.rnd.IntN(2) == 0 {
			some = append(some, metadata.RuleProto(r))
		}
	}
	return some
}

// ask has the leader of the metadata group make a change, and holds the answer against the account, once that has followed.
func (a *access) ask(c *metav1.ChangeAccess) {
	w := a.w
	w.command(nil, &metav1.Command{Command: &metav1.Command_ChangeAccess{ChangeAccess: c}}, func(res actors.ProposeResult) {
		w.loop.after(0, func() { a.answered(res) })
	})
}

func (a *access) answered(res actors.ProposeResult) {
	w := a.w
	if res.Err != nil {
		return
	}
	made, _ := res.Outcome.Value.(*metadata.Access)
	why, _ := res.Outcome.Value.(error)
	switch v := res.Outcome.Verdict; {
	case v == raftcore.Accepted && made != nil && made.Revision() <= a.latest().revision && a.byRevision[made.Revision()].differs(made) == "":
		w.fire(rulesChanged, "users and rules have revision %d", made.Revision())
	case v == raftcore.Refused && (errors.Is(why, metadata.ErrAccessChanged) || errors.Is(why, metadata.ErrUnknownUser) || errors.Is(why, metadata.ErrInvalid)):
		w.fire(changeRefused, "")
	default:
		w.violate("a change of rules is lost", "entry %d: %v %v, the log has revision %d", res.At.Index, v, res.Outcome.Value, a.latest().revision)
	}
}

// watch holds what a node shows against the account.
func (a *access) watch(n *node) {
	if a == nil {
		return
	}
	shows := n.core.Table().Meta.Access()
	if shows == n.access {
		return
	}
	before := n.access
	n.access = shows
	switch revision := shows.Revision(); {
	case before != nil && revision < before.Revision():
		a.w.violate("rules go back", "node %d shows revision %d after %d", n.id, revision, before.Revision())
	case revision > a.latest().revision:
		a.w.violate("rules that nobody has made", "node %d shows revision %d, the log has %d", n.id, revision, a.latest().revision)
	default:
		a.compare(n, shows, a.byRevision[revision])
		a.furthest[n.id] = max(a.furthest[n.id], revision)
	}
}

func (a *access) compare(n *node, shows *metadata.Access, want *law) {
	if what := want.differs(shows); what != "" {
		a.w.violate("rules differ from the log", "node %d, revision %d: %s", n.id, want.revision, what)
		return
	}
	for _, u := range shows.Users() {
		if !a.holds(u, want.accounts[u.GetName()]) {
			a.w.violate("an id of a user is given out twice", "node %d: %d, to %s", n.id, u.GetUserId(), u.GetName())
		}
	}
}

// reached wants the latest change on every node, and each node to know that it has it, within the time for which one may go by older rules.
func (a *access) reached() {
	if a == nil || a.w.broken != nil {
		return
	}
	if !a.w.loop.await(a.informedMax, func() bool { return a.disagree() == "" }) && a.w.broken == nil {
		a.w.violate("liveness", "a change of rules is not everywhere %v after everybody has healed: %s", a.informedMax, a.disagree())
	}
}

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
	a.w.clients.producers = append(a.w.clients.producers, g.appends)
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
	w.clients.busy(time.Duration(g.a.rnd.Int64N(int64(60*time.Millisecond))), g.work)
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
	case l.until > 0 && l.until < w.loop.now-n.informedMax():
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
	return time.Duration(float64(n.w.access.informedMax)/n.clock.drift) + 2*time.Millisecond
}

// disagree says which member of the cluster does not show the latest rules, or does not know that it has them.
func (a *access) disagree() string {
	l := a.w.leaderOf(raftcore.MetadataGroup)
	if l == nil {
		return a.w.liveness.leaderless(raftcore.MetadataGroup)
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
