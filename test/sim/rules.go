package main

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// law is who may do what at one revision, as the log says it: an account of its own, beside the product's. It never changes but for until.
type law struct {
	revision uint64
	on       bool
	accounts map[string]account // by name
	rules    map[acl.Rule]bool
	until    time.Duration // when another one took its place; 0 = it is in force
}

// account is a user. Who is deleted and made again is another one.
type account struct {
	born uint64 // the revision
	key  byte   // what its password comes to
}

// after returns what a change makes of a law, and the law itself where it has to be refused.
func (l *law) after(c *metav1.ChangeAccess) *law {
	if c.Revision != nil && c.GetRevision() != l.revision || !l.fits(c) {
		return l
	}
	next := &law{revision: l.revision + 1, on: l.on, accounts: map[string]account{}, rules: map[acl.Rule]bool{}}
	for name, a := range l.accounts { // each by itself: the order does not matter
		if !slices.Contains(c.GetGone(), name) {
			next.accounts[name] = a
		}
	}
	for r := range l.rules { // nor does it here: the order does not matter
		if !slices.Contains(c.GetGone(), strings.TrimPrefix(r.Principal, "User:")) && !slices.ContainsFunc(c.GetLifted(), func(p *metav1.Rule) bool { return metadata.RuleOf(p) == r }) {
			next.rules[r] = true
		}
	}
	next.add(c)
	return next
}

func (l *law) add(c *metav1.ChangeAccess) {
	for _, u := range c.GetUsers() {
		a, known := l.accounts[u.GetName()]
		if !known {
			a.born = l.revision
		}
		a.key = keyOf(u)
		l.accounts[u.GetName()] = a
	}
	for _, r := range c.GetRules() {
		l.rules[metadata.RuleOf(r)] = true
	}
	if c.Authorization != nil {
		l.on = c.GetAuthorization()
	}
}

// fits says that nobody is to go who is not there, and that nobody gets a name which nobody may have.
func (l *law) fits(c *metav1.ChangeAccess) bool {
	return !slices.ContainsFunc(c.GetGone(), func(name string) bool { _, known := l.accounts[name]; return !known }) &&
		!slices.ContainsFunc(c.GetUsers(), func(u *metav1.User) bool { return u.GetName() == wrongName })
}

// wrongName is one that no user can have.
const wrongName = "a:b"

// allows says what the rules say, one by one: a deny beats each allow.
func (l *law) allows(user string, op acl.Operation, on acl.Resource) (allowed bool) {
	for r := range l.rules { // the order does not matter
		about := (r.Principal == metadata.PrincipalOf(user) || r.Principal == acl.Everybody) && r.Operation == op && r.Kind == on.Kind &&
			(r.Name == on.Name || r.Prefixed && strings.HasPrefix(on.Name, r.Name))
		if about && r.Deny {
			return false
		}
		allowed = allowed || about
	}
	return allowed
}

// differs names what is not the same in what a node shows.
func (l *law) differs(shows *metadata.Access) string {
	if shows.Authorization() != l.on {
		return fmt.Sprintf("rules are asked: %v", shows.Authorization())
	}
	for _, u := range shows.Users() {
		if a, known := l.accounts[u.GetName()]; !known || a.key != keyOf(u) {
			return fmt.Sprintf("user %s, with key %d", u.GetName(), keyOf(u))
		}
	}
	for _, r := range shows.Rules().List() {
		if !l.rules[r] {
			return "the rule " + r.String()
		}
	}
	if users, rules := len(shows.Users()), shows.Rules().Len(); users != len(l.accounts) || rules != len(l.rules) {
		return fmt.Sprintf("%d users of %d, %d rules of %d", users, len(l.accounts), rules, len(l.rules))
	}
	return ""
}

// laws are those of all indexes of the metadata group's log.
type laws struct {
	at         []*law // by index
	byRevision []*law
	ids        map[uint64]holder // of users: each is somebody's for good
}

func newLaws() laws {
	first := &law{}
	return laws{at: []*law{first, first}, byRevision: []*law{first}, ids: map[uint64]holder{}}
}

func (l *laws) latest() *law { return l.byRevision[len(l.byRevision)-1] }

// learn takes the next entry of a group's log.
func (a *access) learn(g raftcore.GroupID, data []byte) {
	if a != nil && g == raftcore.MetadataGroup {
		a.follow(data, a.w.loop.now)
	}
}

func (l *laws) follow(data []byte, now time.Duration) {
	if e, err := raftcore.DecodeEntry(data); err == nil {
		for _, payload := range e.Payloads {
			l.command(payload, now)
		}
	}
	l.at = append(l.at, l.latest())
}

func (l *laws) command(payload []byte, now time.Duration) {
	c := changeIn(payload)
	if c == nil {
		return
	}
	before := l.latest()
	if next := before.after(c); next != before {
		before.until = now
		l.byRevision = append(l.byRevision, next)
	}
}

// holder is who has an id.
type holder struct {
	name string
	born uint64
}

// holds says whether the id of a user is nobody else's.
func (l *laws) holds(u *metav1.User, a account) bool {
	who := holder{u.GetName(), a.born}
	if _, taken := l.ids[u.GetUserId()]; !taken {
		l.ids[u.GetUserId()] = who
	}
	return l.ids[u.GetUserId()] == who
}

// changeIn is the change of users and rules that a command is; nil = it is another one.
func changeIn(payload []byte) *metav1.ChangeAccess {
	var c metav1.Command
	if proto.Unmarshal(payload, &c) != nil {
		return nil
	}
	return c.GetChangeAccess()
}

// userOf is a user as commands have it. Making and checking passwords takes a millisecond on purpose: here a number stands for each.
func userOf(name string, key byte) *metav1.User {
	return &metav1.User{Name: name, Credentials: []*metav1.Credential{{
		Mechanism: "SCRAM-SHA-256", Salt: []byte("salt"), Iterations: 4096, StoredKey: bytes.Repeat([]byte{key}, 32), ServerKey: make([]byte, 32)}}}
}

func keyOf(u *metav1.User) byte { return u.GetCredentials()[0].GetStoredKey()[0] }
