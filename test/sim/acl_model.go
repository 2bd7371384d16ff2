package main

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// aclState is the expected set of users and ACLs at one revision, computed from the log
// independently of the product. It is immutable except for supersededAt.
type aclState struct {
	revision     uint64
	authEnabled  bool
	accounts     map[string]userAccount // by user name
	acls         map[acl.Rule]bool
	supersededAt time.Duration // when the next revision replaced this one; 0 if none has yet
}

// userAccount is one user in the ACL model. Deleting and recreating a user gives a different
// account.
type userAccount struct {
	createdRevision uint64 // revision at which the user was created
	fakePassword    byte   // a single byte that stands in for the password
}

// apply returns the state that results from change c. It returns l itself if c must be rejected.
func (l *aclState) apply(c *metav1.ChangeAccess, keepsDenies bool) *aclState {
	if c.Revision != nil && c.GetRevision() != l.revision || !l.isValid(c) {
		return l
	}

	next := &aclState{
		revision:    l.revision + 1,
		authEnabled: l.authEnabled,
		accounts:    map[string]userAccount{},
		acls:        map[acl.Rule]bool{},
	}

	// Each account is copied independently of the others, so map order does not matter.
	for name, a := range l.accounts {
		if !slices.Contains(c.GetGone(), name) {
			next.accounts[name] = a
		}
	}

	for r := range l.acls { // ACLs are independent: the order does not matter
		isOfDeletedUser := slices.Contains(c.GetGone(), strings.TrimPrefix(r.Principal, "User:"))
		if (!isOfDeletedUser || r.Deny && keepsDenies) &&
			!slices.ContainsFunc(c.GetLifted(), func(p *metav1.Rule) bool { return metadata.RuleFromProto(p) == r }) {
			next.acls[r] = true
		}
	}

	next.addUsersAndACLs(c)
	return next
}

func (l *aclState) addUsersAndACLs(c *metav1.ChangeAccess) {
	for _, u := range c.GetUsers() {
		a, known := l.accounts[u.GetName()]
		if !known {
			a.createdRevision = l.revision
		}
		a.fakePassword = fakePasswordOf(u)
		l.accounts[u.GetName()] = a
	}

	for _, r := range c.GetRules() {
		l.acls[metadata.RuleFromProto(r)] = true
	}

	if c.Authorization != nil {
		l.authEnabled = c.GetAuthorization()
	}
}

// isValid reports whether every user that c deletes exists, and every user that c adds has a valid
// name.
func (l *aclState) isValid(c *metav1.ChangeAccess) bool {
	return !slices.ContainsFunc(c.GetGone(), func(name string) bool {
		_, known := l.accounts[name]
		return !known
	}) &&
		!slices.ContainsFunc(c.GetUsers(), func(u *metav1.User) bool { return u.GetName() == invalidUserName })
}

const invalidUserName = "a:b"

// allows evaluates the ACLs one by one. A matching deny overrides every allow.
func (l *aclState) allows(user string, op acl.Operation, resource acl.Resource) (allowed bool) {
	for r := range l.acls { // a deny always wins: the order does not matter
		matches := (r.Principal == metadata.PrincipalOf(user) || r.Principal == acl.AnyPrincipal) &&
			r.Operation == op && r.Kind == resource.Kind && matchesName(r, resource.Name)
		if matches && r.Deny {
			return false
		}
		allowed = allowed || matches
	}
	return allowed
}

// diff describes how a node's users and ACLs differ from l, or returns "".
func (l *aclState) diff(actual *metadata.Access) string {
	if actual.Authorization() != l.authEnabled {
		return fmt.Sprintf("rules are asked: %v", actual.Authorization())
	}

	for _, u := range actual.Users() {
		if a, known := l.accounts[u.GetName()]; !known || a.fakePassword != fakePasswordOf(u) {
			return fmt.Sprintf("user %s, with key %d", u.GetName(), fakePasswordOf(u))
		}
	}

	for _, r := range actual.Rules().List() {
		if !l.acls[r] {
			return "the rule " + r.String()
		}
	}

	if users, rules := len(actual.Users()), actual.Rules().Len(); users != len(l.accounts) || rules != len(l.acls) {
		return fmt.Sprintf("%d users of %d, %d rules of %d", users, len(l.accounts), rules, len(l.acls))
	}
	return ""
}

// aclModel holds the expected aclState for every index of the metadata log.
type aclModel struct {
	stateByLogIndex []*aclState
	stateByRevision []*aclState
	userByID        map[uint64]userIdentity // the user that owns each ID; IDs must never be reused

	clusterVersion   raftcore.Version // the highest of the applied entries
	finalizedVersion raftcore.Version
	topicNames       map[uint64]string // of the topics that exist or can be undeleted, by ID
}

func newACLModel() aclModel {
	first := &aclState{}
	return aclModel{
		stateByLogIndex: []*aclState{first, first},
		stateByRevision: []*aclState{first},
		userByID:        map[uint64]userIdentity{},
	}
}

func (l *aclModel) latest() *aclState { return l.stateByRevision[len(l.stateByRevision)-1] }

// onEntryApplied advances the ACL model if the entry belongs to the metadata Raft group.
func (a *aclChecker) onEntryApplied(reference actors.Machine, data []byte) {
	if m, isMetadata := reference.(*metadata.StateMachine); a != nil && isMetadata {
		a.applyEntry(data, m.State(), a.sim.eventLoop.now)
	}
}

// applyEntry takes only the names of the topics from after, which is the product's state after the entry.
func (l *aclModel) applyEntry(data []byte, after *metadata.State, now time.Duration) {
	names := map[uint64]string{}
	for t := range after.Topics() {
		names[t.GetTopicId()] = t.GetName()
	}
	for _, d := range after.Deleted() {
		names[d.GetTopic().GetTopicId()] = d.GetTopic().GetName()
	}

	if e, err := raftcore.DecodeEntry(data); err == nil {
		l.clusterVersion = max(l.clusterVersion, e.Version)
		for _, payload := range e.Payloads {
			l.applyChange(l.accessChange(payload, names), now)
		}
	}
	l.topicNames = names
	l.stateByLogIndex = append(l.stateByLogIndex, l.latest())
}

func (l *aclModel) applyChange(c *metav1.ChangeAccess, now time.Duration) {
	if c == nil {
		return
	}

	before := l.latest()
	if next := before.apply(c, l.finalizedVersion.Has(raftcore.FeatureStrictACLs)); next != before {
		before.supersededAt = now
		l.stateByRevision = append(l.stateByRevision, next)
	}
}

// userIdentity distinguishes a user from earlier users of the same name.
type userIdentity struct {
	name            string
	createdRevision uint64
}

// registerUniqueUserID records u as the owner of its user ID, unless the ID already has an owner.
// It returns false if a different user has had that ID.
func (l *aclModel) registerUniqueUserID(u *metav1.User, a userAccount) bool {
	identity := userIdentity{u.GetName(), a.createdRevision}
	if _, taken := l.userByID[u.GetUserId()]; !taken {
		l.userByID[u.GetUserId()] = identity
	}
	return l.userByID[u.GetUserId()] == identity
}

// accessChange returns how a command changes the users and ACLs, or nil. A topic that is undeleted under a new
// name keeps its deny ACLs.
func (l *aclModel) accessChange(payload []byte, namesAfter map[uint64]string) *metav1.ChangeAccess {
	var c metav1.Command
	if proto.Unmarshal(payload, &c) != nil {
		return nil
	}

	l.finalizedVersion = max(l.finalizedVersion, raftcore.Version(c.GetRaiseVersion().GetVersion()))
	id, newName := c.GetUndeleteTopic().GetTopicId(), c.GetUndeleteTopic().GetName()
	oldName := l.topicNames[id]
	if newName == "" || newName == oldName || newName != namesAfter[id] ||
		!l.clusterVersion.Has(raftcore.FeatureCompleteCopies) {
		return c.GetChangeAccess()
	}

	l.topicNames[id] = newName
	var change metav1.ChangeAccess
	for r := range l.latest().acls { // the ACLs form a set: the order does not matter
		if r.Deny && matchesName(r, oldName) && !matchesName(r, newName) {
			r.Name, r.Prefixed = newName, false
			change.Rules = append(change.Rules, metadata.RuleToProto(r))
		}
	}

	if len(change.Rules) == 0 {
		return nil
	}
	return &change
}

func matchesName(r acl.Rule, name string) bool {
	return r.Name == name || r.Prefixed && strings.HasPrefix(name, r.Name)
}

// newUser returns a user record with a fake credential, in which passwordByte represents the
// password. Real password hashing would be too slow: it deliberately takes a millisecond.
func newUser(name string, passwordByte byte) *metav1.User {
	return &metav1.User{Name: name, Credentials: []*metav1.Credential{{
		Mechanism:  "SCRAM-SHA-256",
		Salt:       []byte("salt"),
		Iterations: 4096,
		StoredKey:  bytes.Repeat([]byte{passwordByte}, 32),
		ServerKey:  make([]byte, 32),
	}}}
}

func fakePasswordOf(u *metav1.User) byte { return u.GetCredentials()[0].GetStoredKey()[0] }
