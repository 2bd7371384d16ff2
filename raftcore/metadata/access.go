package metadata

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/internal/accessspec"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// PrincipalOf returns the ACL principal of a user name.
func PrincipalOf(user string) string { return "User:" + user }

// UserOf returns the user name in an ACL principal. ok is false if the principal is the wildcard or
// does not name a user.
func UserOf(principal string) (user string, ok bool) {
	user, ok = strings.CutPrefix(principal, "User:")
	return user, ok && principal != acl.AnyPrincipal
}

// Access holds the users, ACLs and quotas of the cluster at one revision. Like State, it is
// immutable.
type Access struct {
	settings *metav1.Access
	users    []*metav1.User // sorted by name
	rules    *acl.Rules
	// clientQuotas is shared between revisions, so it must be copied before a change.
	clientQuotas map[accessspec.Entity]*metav1.ClientQuota
}

var emptyAccessControlState = &Access{settings: &metav1.Access{NextId: 1}, rules: new(acl.Rules)}

// Access returns the users, ACLs and quotas.
func (s *State) Access() *Access { return s.accessControl }

// Authorization reports whether ACLs are enforced.
func (a *Access) Authorization() bool { return a.settings.GetAuthorization() }

// Preparing reports whether the cluster has ACLs, or has been told to accept them, without enforcing them.
func (a *Access) Preparing() bool {
	return !a.Authorization() && (a.settings.GetPreparing() || a.rules.Len() > 0)
}

// AuthenticationRequired reports whether nodes reject unauthenticated clients.
func (a *Access) AuthenticationRequired() bool { return a.settings.GetAuthenticationRequired() }

// Revision returns a counter that increases with each change to Access.
func (a *Access) Revision() uint64 { return a.settings.GetRevision() }

// Rules returns all ACLs.
func (a *Access) Rules() *acl.Rules { return a.rules }

// Users returns all users, sorted by name.
func (a *Access) Users() []*metav1.User { return a.users }

// User looks up a user by name.
func (a *Access) User(name string) (*metav1.User, bool) {
	i, ok := slices.BinarySearchFunc(a.users, name, compareUser)
	if !ok {
		return nil, false
	}
	return a.users[i], true
}

// StillHolds reports whether an earlier login is still valid: the user must still exist, with the
// same ID and credentials. userAtLogin is the user's record at the time of the login.
func (a *Access) StillHolds(userAtLogin *metav1.User) bool {
	now, ok := a.User(userAtLogin.GetName())
	return ok &&
		(now == userAtLogin ||
			now.GetUserId() == userAtLogin.GetUserId() &&
				slices.EqualFunc(now.GetCredentials(), userAtLogin.GetCredentials(), sameCredential))
}

func sameCredential(a, b *metav1.Credential) bool { return proto.Equal(a, b) }

// QuotaOf returns the quota for a user's clients: the user's own quota if it is set, otherwise the
// cluster default. An unknown user gets the default.
func (a *Access) QuotaOf(name string) *metav1.Quota {
	u, _ := a.User(name)
	own := u.GetQuota()
	all := a.settings.GetQuota()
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

// RuleFromProto converts an ACL from its protobuf form. It is the inverse of RuleToProto.
func RuleFromProto(r *metav1.Rule) acl.Rule {
	rule := acl.Rule{
		Principal: r.GetPrincipal(),
		Host:      r.GetHost(),
		Operation: acl.Operation(r.GetOperation()),
		Deny:      r.GetDeny(),
		Pattern: acl.Pattern{
			Resource: acl.Resource{Kind: acl.Kind(r.GetKind()), Name: r.GetName()},
			Prefixed: r.GetPrefixed(),
		},
	}

	if r.GetHostIsRange() {
		rule.HostRange = acl.ParseStoredHostRange(rule.Host)
	}
	return rule
}

// RulesFromProto calls RuleFromProto for each ACL.
func RulesFromProto(stored []*metav1.Rule) []acl.Rule {
	rules := make([]acl.Rule, len(stored))
	for i, r := range stored {
		rules[i] = RuleFromProto(r)
	}
	return rules
}

// RuleToProto converts an ACL to its protobuf form.
func RuleToProto(r acl.Rule) *metav1.Rule {
	return &metav1.Rule{
		Principal:   r.Principal,
		Host:        r.Host,
		Operation:   uint32(r.Operation),
		Kind:        uint32(r.Kind),
		Name:        r.Name,
		Prefixed:    r.Prefixed,
		Deny:        r.Deny,
		HostIsRange: r.HostRange.IsSet(),
	}
}

// accessCommandHandler applies the commands that change users, ACLs and quotas.
type accessCommandHandler struct{ *machineState }

// applyUserAndACLChanges validates the whole command and then applies it. For both users and ACLs,
// deletions are applied before additions.
func (m *accessCommandHandler) applyUserAndACLChanges(
	c *metav1.ChangeAccess, entryVersion raftcore.Version, b *store.Batch,
) raftcore.Outcome {
	before := m.state.accessControl
	if err := before.validateChange(c, entryVersion); err != nil {
		return refusedOutcome(err)
	}

	next := before.copyWithNextRevision()
	for _, name := range c.GetGone() {
		m.deleteUser(next, name, b)
	}

	for _, u := range c.GetUsers() {
		m.putUser(next, u, b)
	}

	m.deleteACLs(next, RulesFromProto(c.GetLifted()), b)
	m.putACLs(next, c.GetRules(), b)
	m.putClientQuotas(next, c.GetClientQuotas(), b)
	if c.Authorization != nil {
		next.settings.Authorization = c.GetAuthorization()
	}
	if c.Preparing != nil {
		next.settings.Preparing = c.GetPreparing()
	}
	if c.AuthenticationRequired != nil {
		next.settings.AuthenticationRequired = c.GetAuthenticationRequired()
	}
	if c.Quota != nil {
		next.settings.Quota = c.GetQuota()
	}

	m.putAccessSettings(next, b)
	return raftcore.Outcome{Value: next}
}

// copyWithNextRevision returns a copy of a with the next revision number, for the caller to modify.
func (a *Access) copyWithNextRevision() *Access {
	next := &Access{settings: proto.CloneOf(a.settings), users: slices.Clone(a.users), rules: a.rules}
	next.clientQuotas = a.clientQuotas
	next.settings.Revision++
	return next
}

func (m *accessCommandHandler) putAccessSettings(next *Access, b *store.Batch) {
	m.state = withAccessControl(m.state, next)
	putProtoMessage(b, m.storeKey(accessKeySpace, nil), next.settings)
}

// allocateUserOrACLID returns the next unused ID. Users, ACLs and quotas share one counter.
func (a *Access) allocateUserOrACLID() uint64 {
	a.settings.NextId++
	return a.settings.GetNextId() - 1
}

// deleteUser deletes a user and its allow ACLs, so that a later user with the same name does not inherit
// them. The deny ACLs stay, because a certificate or a token can still have that name.
func (m *accessCommandHandler) deleteUser(a *Access, name string, b *store.Batch) {
	i, ok := slices.BinarySearchFunc(a.users, name, compareUser)
	if !ok {
		return // The user is already deleted, because the command lists the name twice.
	}

	b.Delete(m.storeKeyForIDs(userKeySpace, a.users[i].GetUserId()))
	a.users = slices.Delete(a.users, i, i+1)

	var gone []acl.Rule
	for _, r := range a.rules.Of(PrincipalOf(name)) {
		if !r.Deny || !m.state.Version().Has(raftcore.FeatureStrictACLs) {
			gone = append(gone, r)
		}
	}
	m.deleteACLs(a, gone, b)
}

func (m *accessCommandHandler) putUser(a *Access, u *metav1.User, b *store.Batch) {
	i, ok := slices.BinarySearchFunc(a.users, u.GetName(), compareUser)
	if ok {
		u.UserId = a.users[i].GetUserId()
		a.users[i] = u
	} else {
		u.UserId = a.allocateUserOrACLID()
		a.users = slices.Insert(a.users, i, u)
	}
	putProtoMessage(b, m.storeKeyForIDs(userKeySpace, u.GetUserId()), u)
}

func (m *accessCommandHandler) deleteACLs(a *Access, rules []acl.Rule, b *store.Batch) {
	for _, r := range rules {
		if id, exists := m.idByACL[r]; exists {
			b.Delete(m.storeKeyForIDs(aclKeySpace, id))
			delete(m.idByACL, r)
		}
	}
	a.rules = a.rules.Without(rules...)
}

func (m *accessCommandHandler) putACLs(a *Access, stored []*metav1.Rule, b *store.Batch) {
	rules := RulesFromProto(stored)
	for i, r := range stored {
		if _, exists := m.idByACL[rules[i]]; exists {
			continue
		}

		r.RuleId = a.allocateUserOrACLID()
		m.idByACL[rules[i]] = r.GetRuleId()
		putProtoMessage(b, m.storeKeyForIDs(aclKeySpace, r.GetRuleId()), r)
	}
	a.rules = a.rules.With(rules...)
}

// validateChange checks a command that changes users and ACLs against the current state. The check
// of UsersMax and RulesMax counts the command's additions but not its deletions. So to replace an
// entry when a limit is reached, the caller must delete in one command and add in another.
func (a *Access) validateChange(c *metav1.ChangeAccess, entryVersion raftcore.Version) error {
	if !entryVersion.Has(raftcore.FeatureAccessControl) {
		return invalidFieldErrorf("access",
			"cluster version %d does not support users and ACLs; "+
				"upgrade all nodes, then run mrctl cluster finalize", entryVersion)
	}

	if c.AuthenticationRequired != nil && !entryVersion.Has(raftcore.FeatureRequiredAuthentication) {
		return invalidFieldErrorf("authentication_required",
			"cluster version %d cannot require authentication; upgrade all nodes, then run mrctl cluster finalize",
			entryVersion)
	}

	if c.Preparing != nil && !entryVersion.Has(raftcore.FeatureStrictACLs) {
		return invalidFieldErrorf("preparing",
			"cluster version %d has no state for preparing ACLs; upgrade all nodes, then run mrctl cluster finalize",
			entryVersion)
	}

	if c.Revision != nil && c.GetRevision() != a.Revision() {
		return ErrUsersOrACLsChanged
	}

	for _, name := range c.GetGone() {
		if _, ok := a.User(name); !ok {
			return fmt.Errorf("%w: %.80q", ErrUnknownUser, name)
		}
	}

	users := len(a.users)
	for _, u := range c.GetUsers() {
		if err := cmp.Or(ValidateUser(u), CheckPrincipalSupported(PrincipalOf(u.GetName()), entryVersion)); err != nil {
			return err
		}
		for _, group := range u.GetGroups() {
			if err := CheckPrincipalSupported(acl.GroupPrefix+group, entryVersion); err != nil {
				return err
			}
		}
		if _, ok := a.User(u.GetName()); !ok {
			users++
		}
	}

	for _, r := range c.GetRules() {
		if err := cmp.Or(ValidateRule(r), checkRuleSupported(RuleFromProto(r), entryVersion)); err != nil {
			return err
		}
	}

	switch {
	case users > UsersMax:
		return &LimitError{"users", UsersMax}
	case a.rules.Len()+len(c.GetRules()) > RulesMax:
		return &LimitError{"rules", RulesMax}
	}

	return a.validateClientQuotas(c.GetClientQuotas(), entryVersion)
}
