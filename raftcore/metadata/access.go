package metadata

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// PrincipalOf is what a user is called in rules.
func PrincipalOf(user string) string { return "User:" + user }

// UserOf is the way back; ok is false for what names no single user.
func UserOf(principal string) (user string, ok bool) {
	user, ok = strings.CutPrefix(principal, "User:")
	return user, ok && principal != acl.Everybody
}

// Access is who may do what, at one revision. Like State it never changes.
type Access struct {
	settings *metav1.Access
	users    []*metav1.User // by name
	rules    *acl.Rules
}

var noAccess = &Access{settings: &metav1.Access{NextId: 1}, rules: new(acl.Rules)}

// Access returns who may do what.
func (s *State) Access() *Access { return s.access }

// Authorization says whether rules are asked at all.
func (a *Access) Authorization() bool { return a.settings.GetAuthorization() }

// Revision grows with each change.
func (a *Access) Revision() uint64 { return a.settings.GetRevision() }

// Rules returns all rules.
func (a *Access) Rules() *acl.Rules { return a.rules }

// Users returns all users, by name.
func (a *Access) Users() []*metav1.User { return a.users }

// User returns a user.
func (a *Access) User(name string) (*metav1.User, bool) {
	i, ok := slices.BinarySearchFunc(a.users, name, compareUser)
	if !ok {
		return nil, false
	}
	return a.users[i], true
}

// StillHolds says whether a user as it was once has the same passwords now.
func (a *Access) StillHolds(was *metav1.User) bool {
	now, ok := a.User(was.GetName())
	return ok && (now == was || now.GetUserId() == was.GetUserId() && slices.EqualFunc(now.GetCredentials(), was.GetCredentials(), sameCredential))
}

func sameCredential(a, b *metav1.Credential) bool { return proto.Equal(a, b) }

// QuotaOf returns what bounds a user's clients: its own quota, or that of all. The name may be of nobody.
func (a *Access) QuotaOf(name string) *metav1.Quota {
	u, _ := a.User(name)
	own, all := u.GetQuota(), a.settings.GetQuota()
	if own == nil {
		return all
	}
	if !own.GetAppendsAsAll() && !own.GetReadsAsAll() {
		return own
	}
	q := &metav1.Quota{AppendBytes: own.GetAppendBytes(), ReadBytes: own.GetReadBytes()}
	if own.GetAppendsAsAll() {
		q.AppendBytes = all.GetAppendBytes()
	}
	if own.GetReadsAsAll() {
		q.ReadBytes = all.GetReadBytes()
	}
	return q
}

func compareUser(u *metav1.User, name string) int { return strings.Compare(u.GetName(), name) }

// RuleOf is a rule of a command as package rights has it; RuleProto is the way back.
func RuleOf(r *metav1.Rule) acl.Rule {
	return acl.Rule{Principal: r.GetPrincipal(), Host: r.GetHost(), Operation: acl.Operation(r.GetOperation()), Deny: r.GetDeny(),
		Pattern: acl.Pattern{Resource: acl.Resource{Kind: acl.Kind(r.GetKind()), Name: r.GetName()}, Prefixed: r.GetPrefixed()}}
}

// RuleProto is a rule as commands have it.
func RuleProto(r acl.Rule) *metav1.Rule {
	return &metav1.Rule{Principal: r.Principal, Host: r.Host, Operation: uint32(r.Operation), Kind: uint32(r.Kind), Name: r.Name, Prefixed: r.Prefixed, Deny: r.Deny}
}

// accessCommands change who may do what.
type accessCommands struct{ *table }

// changeAccess checks all of a command, and then does it: users go before others come, and so do rules.
func (m *accessCommands) changeAccess(c *metav1.ChangeAccess, by raftcore.Version, b *store.Batch) raftcore.Outcome {
	before := m.state.access
	if err := before.mayChange(c, by); err != nil {
		return refused(err)
	}
	next := before.successor()
	for _, name := range c.GetGone() {
		m.dropUser(next, name, b)
	}
	for _, u := range c.GetUsers() {
		m.putUser(next, u, b)
	}
	for _, r := range c.GetLifted() {
		m.dropRule(next, RuleOf(r), b)
	}
	for _, r := range c.GetRules() {
		m.putRule(next, r, b)
	}
	if c.Authorization != nil {
		next.settings.Authorization = c.GetAuthorization()
	}
	if c.Quota != nil {
		next.settings.Quota = c.GetQuota()
	}
	m.putAccess(next, b)
	return raftcore.Outcome{Value: next}
}

// successor returns the next revision, to be changed.
func (a *Access) successor() *Access {
	next := &Access{settings: proto.CloneOf(a.settings), users: slices.Clone(a.users), rules: a.rules}
	next.settings.Revision++
	return next
}

func (m *accessCommands) putAccess(next *Access, b *store.Batch) {
	m.state = withAccess(m.state, next)
	set(b, m.key(accessSpace, nil), next.settings)
}

// id gives out the next one.
func (a *Access) id() uint64 {
	a.settings.NextId++
	return a.settings.GetNextId() - 1
}

// dropUser takes the rules along: somebody else may get the name.
func (m *accessCommands) dropUser(a *Access, name string, b *store.Batch) {
	i, ok := slices.BinarySearchFunc(a.users, name, compareUser)
	if !ok {
		return // named twice
	}
	b.Delete(m.idKey(userSpace, a.users[i].GetUserId()))
	a.users = slices.Delete(a.users, i, i+1)
	for _, r := range a.rules.Of(PrincipalOf(name)) {
		m.dropRule(a, r, b)
	}
}

func (m *accessCommands) putUser(a *Access, u *metav1.User, b *store.Batch) {
	i, ok := slices.BinarySearchFunc(a.users, u.GetName(), compareUser)
	if ok {
		u.UserId = a.users[i].GetUserId()
		a.users[i] = u
	} else {
		u.UserId = a.id()
		a.users = slices.Insert(a.users, i, u)
	}
	set(b, m.idKey(userSpace, u.GetUserId()), u)
}

func (m *accessCommands) dropRule(a *Access, r acl.Rule, b *store.Batch) {
	if !a.rules.Has(r) {
		return
	}
	a.rules = a.rules.Without(r)
	b.Delete(m.idKey(ruleSpace, m.ruleIDs[r]))
	delete(m.ruleIDs, r)
}

func (m *accessCommands) putRule(a *Access, r *metav1.Rule, b *store.Batch) {
	rule := RuleOf(r)
	if a.rules.Has(rule) {
		return
	}
	a.rules = a.rules.With(rule)
	r.RuleId = a.id()
	m.ruleIDs[rule] = r.GetRuleId()
	set(b, m.idKey(ruleSpace, r.GetRuleId()), r)
}

// mayChange judges a command. What goes in it makes no room for what comes: that takes another one.
func (a *Access) mayChange(c *metav1.ChangeAccess, by raftcore.Version) error {
	if !by.Has(raftcore.FeatureAccessControl) {
		return invalid("access", "cluster version %d does not support users and ACLs; upgrade all nodes, then run mrctl cluster finalize", by)
	}
	if c.Revision != nil && c.GetRevision() != a.Revision() {
		return ErrAccessChanged
	}
	for _, name := range c.GetGone() {
		if _, ok := a.User(name); !ok {
			return fmt.Errorf("%w: %.80q", ErrUnknownUser, name)
		}
	}
	users := len(a.users)
	for _, u := range c.GetUsers() {
		if err := ValidateUser(u); err != nil {
			return err
		}
		if _, ok := a.User(u.GetName()); !ok {
			users++
		}
	}
	for _, r := range c.GetRules() {
		if err := ValidateRule(r); err != nil {
			return err
		}
	}
	switch {
	case users > UsersMax:
		return &LimitError{"users", UsersMax}
	case a.rules.Len()+len(c.GetRules()) > RulesMax:
		return &LimitError{"rules", RulesMax}
	}
	return nil
}
