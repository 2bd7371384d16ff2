package main

import (
	"errors"
	"math/rand/v2"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// access are users and rules of a world, which change while there are faults. Guests (guests.go) call as these users. Each change that the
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
	for !a.latest().on && a.w.now < foundingMax && a.w.broken == nil {
		a.ask(first)
		a.w.until(a.w.now + electionTimeout/2)
	}
	if !a.w.await(foundingMax, func() bool { return a.latest().on && a.disagree() == "" }) {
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
	if a == nil || !a.w.faulty || a.w.broken != nil {
		return
	}
	c := a.draw()
	if a.rnd.IntN(2) == 0 { // it was made for what some node shows
		if n := a.w.nodes[a.rnd.IntN(len(a.w.nodes))]; n.up {
			c.Revision = proto.Uint64(n.core.Table().Meta.Access().Revision())
		}
	}
	a.ask(c)
	a.w.after(time.Duration(a.rnd.Int64N(int64(electionTimeout/3))), a.change)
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
		w.after(0, func() { a.answered(res) })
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
	if !a.w.await(a.informedMax, func() bool { return a.disagree() == "" }) && a.w.broken == nil {
		a.w.violate("liveness", "a change of rules is not everywhere %v after everybody has healed: %s", a.informedMax, a.disagree())
	}
}
