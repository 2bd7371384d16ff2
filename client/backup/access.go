package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// Upper bounds on the users, ACLs and SCRAM keys in a manifest.
const (
	usersMax           = 100_000
	scramMechanismsMax = 2
	scramKeyBytesMax   = 64
	userNameBytesMax   = 1024
)

// Access holds a cluster's users, ACLs and quotas. It contains salted SCRAM keys (RFC 5802), never
// passwords.
type Access struct {
	Authorization bool   `json:"authorization"`   // whether authorization was enabled
	Users         []User `json:"users"`           // sorted by name
	Rules         []Rule `json:"rules"`           // the ACLs
	Quota         *Quota `json:"quota,omitempty"` // default for users without their own quota
	// AuthenticationRequired reports whether the cluster rejected unauthenticated clients.
	AuthenticationRequired bool `json:"authentication_required,omitempty"`
	// ClientQuotas holds all limits except the byte rates in Quota and in Users.
	ClientQuotas []ClientQuota `json:"client_quotas,omitempty"`
	// DistinguishedNames reports whether the cluster applied some of the ACLs to certificates by their
	// distinguished names. A cluster below version 11 stored such ACLs, but ignored them.
	DistinguishedNames bool `json:"distinguished_names,omitempty"`
}

// User is a backed-up user. Keys holds the user's SCRAM credentials. It is empty if the user has no
// password, or if the backup could not read the credentials. To read them, the backup must run as a
// super user on a cluster that has authorization enabled.
type User struct {
	Name  string `json:"name"`
	Keys  []Keys `json:"keys,omitempty"`
	Quota *Quota `json:"quota,omitempty"`
	// Groups lists the groups of users to which the user belongs.
	Groups []string `json:"member_of,omitempty"`
}

// Keys holds the salted keys of a password for one SCRAM mechanism.
type Keys struct {
	Mechanism  string `json:"mechanism"`
	Salt       []byte `json:"salt"`
	Iterations uint32 `json:"iterations"`
	StoredKey  []byte `json:"stored_key"`
	ServerKey  []byte `json:"server_key"`
}

// Quota holds produce and consume limits in bytes per second per node. If AppendsAsAll is set, the
// cluster's default produce limit applies instead of AppendBytes. ReadsAsAll does the same for
// ReadBytes.
type Quota struct {
	AppendBytes  uint64 `json:"append_bytes"`
	ReadBytes    uint64 `json:"read_bytes"`
	AppendsAsAll bool   `json:"appends_as_all,omitempty"`
	ReadsAsAll   bool   `json:"reads_as_all,omitempty"`
}

// Rule is an ACL: it allows or denies an operation on a resource for a principal.
type Rule struct {
	Principal string `json:"principal"`
	Operation string `json:"operation"`
	Kind      string `json:"kind"` // resource type
	Name      string `json:"name,omitempty"`
	Prefixed  bool   `json:"prefixed,omitempty"`
	Deny      bool   `json:"deny,omitempty"`
	Host      string `json:"host,omitempty"`
	// HostIsRange reports whether the cluster enforced Host as a CIDR range. If it is false, a Host
	// in CIDR notation was not treated as a range. Such an ACL never matched a client, and will not
	// match one after a restore.
	HostIsRange bool `json:"host_is_range,omitempty"`
}

// WithoutKeys returns a copy of the receiver with the SCRAM keys removed. Use it for display,
// because the keys allow offline password guessing.
func (a *Access) WithoutKeys() *Access {
	if a == nil {
		return nil
	}

	shown := *a
	shown.Users = slices.Clone(a.Users)
	for i := range shown.Users {
		shown.Users[i].Keys = nil
	}
	return &shown
}

func (a *Access) validate() error {
	if a == nil {
		return nil
	}
	if len(a.Users) > usersMax || len(a.Rules) > usersMax {
		return corruptBackupError(manifestName, "the manifest lists %d users and %d ACLs, but the limit is %d of each",
			len(a.Users), len(a.Rules), usersMax)
	}

	for i, u := range a.Users {
		if u.Name == "" || len(u.Name) > userNameBytesMax || i > 0 && u.Name <= a.Users[i-1].Name ||
			len(u.Keys) > scramMechanismsMax {
			return corruptBackupError(manifestName,
				"invalid entry for user %.80q: each user needs a name of 1 to %d bytes and at most %d SCRAM "+
					"credentials, and users must be sorted by name", u.Name, userNameBytesMax, scramMechanismsMax)
		}

		for _, k := range u.Keys {
			if len(k.Salt) > scramKeyBytesMax || len(k.StoredKey) > scramKeyBytesMax ||
				len(k.ServerKey) > scramKeyBytesMax {
				return corruptBackupError(manifestName, "the SCRAM credentials of user %.80q are too long", u.Name)
			}
		}
	}

	return nil
}

// readUsersAndACLs adds the cluster's users, ACLs and quotas to m, if it has any.
func (b *backupRun) readUsersAndACLs(ctx context.Context, m *Manifest) error {
	if b.options.NoUsers {
		return nil
	}

	callCtx, cancel := withTimeout(ctx, b.options.Timeout)
	defer cancel()

	users, err := b.client.UsersWithKeys(callCtx)
	if errors.Is(err, client.NotAllowed) {
		users, err = b.client.ListUsers(callCtx)
	}

	var rules []*multiraftv1.AccessRule
	if err == nil {
		rules, err = b.client.ListRules(callCtx, "")
	}

	switch {
	case errors.Is(err, client.NotAllowed):
		b.addWarning("users and ACLs were not backed up: %v", err)
		return nil
	case err != nil:
		return fmt.Errorf("backup: %w; use --no-users to back up without users and ACLs", err)
	case !users.GetAuthorization() && users.Quota == nil &&
		len(users.GetUsers())+len(rules)+len(users.GetClientQuotas()) == 0:
		return nil
	}

	warnIfResponseNearLimit(b, rules, "the ACLs", "delete unused ACLs, or use --no-users")
	m.Access = accessFromProto(users, rules)
	if slices.ContainsFunc(users.GetUsers(), func(u *multiraftv1.UserSummary) bool {
		return len(u.GetMechanisms()) > len(u.GetKeys())
	}) {
		b.addWarning("users were backed up without their SCRAM credentials and will need new passwords after a " +
			"restore. To include the credentials, enable authorization and run the backup as a super user (--admins)")
	}

	b.progress.progressEventCount.Add(1)
	return nil
}

func accessFromProto(users *multiraftv1.ListUsersResponse, rules []*multiraftv1.AccessRule) *Access {
	a := &Access{
		Authorization:          users.GetAuthorization(),
		Users:                  []User{},
		Rules:                  []Rule{},
		Quota:                  quotaFromProto(users.GetQuota()),
		AuthenticationRequired: users.GetAuthenticationRequired(),
		ClientQuotas:           clientQuotasFromProto(users.GetClientQuotas()),
	}

	for _, u := range users.GetUsers() {
		one := User{Name: u.GetName(), Quota: quotaFromProto(u.GetQuota()), Groups: u.GetGroups()}
		for _, k := range u.GetKeys() {
			one.Keys = append(one.Keys, Keys{
				k.GetMechanism(), k.GetSalt(), k.GetIterations(), k.GetStoredKey(), k.GetServerKey(),
			})
		}
		a.Users = append(a.Users, one)
	}

	for _, r := range rules {
		a.Rules = append(a.Rules, Rule{
			r.GetPrincipal(), r.GetOperation(), r.GetKind(), r.GetName(), r.GetPrefixed(), r.GetDeny(), r.GetHost(),
			r.GetHostIsRange(),
		})
	}

	a.DistinguishedNames = slices.ContainsFunc(a.Rules, Rule.mayNameCertificate)
	return a
}

func quotaFromProto(q *multiraftv1.UserQuota) *Quota {
	if q == nil {
		return nil
	}
	return &Quota{q.GetAppendBytes(), q.GetReadBytes(), q.GetAppendsAsAll(), q.GetReadsAsAll()}
}

func (q *Quota) toProto() *multiraftv1.UserQuota {
	if q == nil {
		return nil
	}

	return &multiraftv1.UserQuota{
		AppendBytes:  q.AppendBytes,
		ReadBytes:    q.ReadBytes,
		AppendsAsAll: q.AppendsAsAll,
		ReadsAsAll:   q.ReadsAsAll,
	}
}

func (r *Rule) toProto() *multiraftv1.AccessRule {
	return &multiraftv1.AccessRule{
		Principal:   r.Principal,
		Operation:   r.Operation,
		Kind:        r.Kind,
		Name:        r.Name,
		Prefixed:    r.Prefixed,
		Deny:        r.Deny,
		Host:        r.Host,
		HostIsRange: r.HostIsRange,
		Verbatim:    true,
	}
}

// UserPolicy selects how [Restore] handles the users, ACLs and quotas in a backup.
type UserPolicy int

// The values of UserPolicy.
const (
	// UsersIfNone, the default, restores users and ACLs only into a cluster that has no ACLs and at
	// most one user (normally the caller). It restores none if RestoreOptions.Topics is set.
	UsersIfNone UserPolicy = iota
	// UsersAdded adds the users, memberships of groups and ACLs that the cluster does not have.
	UsersAdded
	// UsersLeft does not restore users or ACLs.
	UsersLeft
)

// restoreUsersAndACLs restores users, ACLs and quotas. It runs last, so that no restored user can
// connect before the records are in place.
func (r *restoreRun) restoreUsersAndACLs(ctx context.Context) error {
	a := r.manifest.Access
	if a == nil || r.options.Users == UsersLeft || r.options.Users == UsersIfNone && len(r.options.Topics) > 0 {
		return nil
	}

	callCtx, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()

	existing, err := r.client.ListUsers(callCtx)
	var rules []*multiraftv1.AccessRule
	if err == nil {
		rules, err = r.client.ListRules(callCtx, "")
	}

	switch {
	case errors.Is(err, client.NotAllowed) && r.options.Users == UsersIfNone:
		r.options.Note(fmt.Sprintf("users and ACLs were not restored: %v", err))
		return nil
	case err != nil:
		return fmt.Errorf("cannot restore users and ACLs: %w", err)
	case r.options.Users == UsersIfNone && (len(rules) > 0 || len(existing.GetUsers()) > 1):
		if !hasAllUsersAndACLs(a, existing, rules) {
			r.options.Note("users and ACLs were not restored because the cluster already has users or ACLs; " +
				"use --users add to add the missing ones from the backup")
		}
		return nil
	}

	if err := r.restoreAuthenticationSetting(callCtx, a, existing, len(rules) > 0); err != nil {
		return err
	}
	if err := r.addMissingUsersAndACLs(callCtx, a, existing); err != nil {
		return err
	}

	// These come last, because a request quota would slow down the steps above.
	if err := r.addMissingClientQuotas(ctx, a, existing); err != nil {
		return fmt.Errorf("cannot restore quotas: %w; repeat the restore with --users add", err)
	}
	return nil
}

// restoreAuthenticationSetting makes the target cluster require authentication if the backed-up
// cluster did. Without that setting, the restored ACLs for User:* would admit anonymous clients.
//
// If the target cluster has authorization disabled or has ACLs of its own, it may be serving
// anonymous clients already. To avoid locking them out, the function then leaves the setting
// unchanged and only warns the user.
func (r *restoreRun) restoreAuthenticationSetting(
	ctx context.Context, a *Access, existing *multiraftv1.ListUsersResponse, clusterHasACLs bool,
) error {
	if !a.AuthenticationRequired || existing.GetAuthenticationRequired() {
		return nil
	}

	const notRestored = "the backed-up cluster required authentication but this one does not, " +
		"so ACLs for User:* also admit anonymous clients; to require it, enable authorization and run: " +
		"mrctl cluster authentication required"
	if !existing.GetAuthorization() || clusterHasACLs {
		r.options.Note(notRestored)
		return nil
	}

	switch err := r.client.SetAuthenticationRequired(ctx, true); {
	case err == nil:
		r.options.Note("the cluster now requires authentication, as the backed-up cluster did")
	case errors.Is(err, client.NotAllowed), errors.Is(err, client.NodeUnproven),
		errors.Is(err, client.UpgradeIncomplete):
		r.options.Note(fmt.Sprintf("%s (%v)", notRestored, err))
	default:
		return fmt.Errorf("cannot restore the authentication setting: %w", err)
	}

	return nil
}

// hasAllUsersAndACLs reports whether the cluster already has every user, membership and ACL in the backup.
func hasAllUsersAndACLs(a *Access, users *multiraftv1.ListUsersResponse, rules []*multiraftv1.AccessRule) bool {
	now := accessFromProto(users, rules)
	return !slices.ContainsFunc(a.Rules, func(r Rule) bool { return !slices.Contains(now.Rules, r) }) &&
		!slices.ContainsFunc(a.Users, func(u User) bool {
			current := findUser(users, u.Name)
			return current == nil || len(u.groupsMissingFrom(current)) > 0
		})
}

// findUser returns nil if the cluster has no such user.
func findUser(users *multiraftv1.ListUsersResponse, name string) *multiraftv1.UserSummary {
	for _, u := range users.GetUsers() {
		if u.GetName() == name {
			return u
		}
	}
	return nil
}

func (u *User) groupsMissingFrom(current *multiraftv1.UserSummary) []string {
	return slices.DeleteFunc(slices.Clone(u.Groups), func(group string) bool {
		return slices.Contains(current.GetGroups(), group)
	})
}

// addMissingGroups restores the memberships of a user that exists, which would otherwise escape the deny
// ACLs of its groups.
func (r *restoreRun) addMissingGroups(ctx context.Context, u *User, current *multiraftv1.UserSummary) error {
	missing := u.groupsMissingFrom(current)
	if len(missing) == 0 {
		return nil
	}

	if err := r.client.SetUserGroups(ctx, u.Name, slices.Concat(current.GetGroups(), missing)); err != nil {
		return fmt.Errorf("cannot restore the groups of user %s: %w", u.Name, err)
	}
	r.options.Note(fmt.Sprintf("the existing user %s was added to these groups: %s", u.Name,
		formatTruncatedList(missing)))
	r.progress.progressEventCount.Add(1)
	return nil
}

func (r *restoreRun) addMissingUsersAndACLs(
	ctx context.Context, a *Access, existing *multiraftv1.ListUsersResponse,
) error {
	created := 0
	withoutKeys := []string(nil)
	for _, u := range a.Users {
		if current := findUser(existing, u.Name); current != nil {
			if err := r.addMissingGroups(ctx, &u, current); err != nil {
				return err
			}
			continue
		}

		req := &multiraftv1.CreateUserRequest{Name: u.Name, Quota: u.Quota.toProto(), Groups: u.Groups}
		for _, k := range u.Keys {
			req.Keys = append(req.Keys, &multiraftv1.PasswordKeys{
				Mechanism:  k.Mechanism,
				Salt:       k.Salt,
				Iterations: k.Iterations,
				StoredKey:  k.StoredKey,
				ServerKey:  k.ServerKey,
			})
		}

		if err := r.client.CreateUserOf(ctx, req); err != nil && !errors.Is(err, client.UserExists) {
			return fmt.Errorf("cannot restore user %s: %w", u.Name, err)
		}

		created++
		if len(u.Keys) == 0 {
			withoutKeys = append(withoutKeys, u.Name)
		}
		r.progress.progressEventCount.Add(1)
	}

	if len(a.Rules) > 0 {
		var rules []*multiraftv1.AccessRule
		for i := range a.Rules {
			rules = append(rules, a.Rules[i].toProto())
		}

		if _, err := r.client.ChangeRules(ctx, rules, nil); err != nil {
			return fmt.Errorf("cannot restore ACLs: %w", err)
		}
		if err := r.reportInactiveACLs(ctx); err != nil {
			return err
		}
	}

	if a.Quota != nil && existing.Quota == nil {
		if err := r.client.SetQuota(ctx, "", a.Quota.toProto()); err != nil {
			return fmt.Errorf("cannot restore quotas: %w", err)
		}
	}

	r.reportRestoredUsersAndACLs(a, existing, created, withoutKeys)
	return nil
}

// reportInactiveACLs warns about ACLs that can never match a client. For example, an earlier
// version of mrctl does not record that an ACL's host is a CIDR range. After a restore of such a
// backup, a deny ACL for a range no longer denies any client.
func (r *restoreRun) reportInactiveACLs(ctx context.Context) error {
	rules, err := r.client.ListRules(ctx, "")
	if err != nil {
		return fmt.Errorf("cannot check the restored ACLs: %w", err)
	}

	inactive, denies := 0, 0
	for _, rule := range rules {
		if rule.GetNeverMatches() == "" {
			continue
		}
		inactive++
		if rule.GetDeny() {
			denies++
		}
	}

	if inactive > 0 {
		r.options.Note(fmt.Sprintf(
			"ACLs that never match: %d, of which deny ACLs: %d; to see them with the reasons, run: mrctl acl list",
			inactive, denies))
	}
	return nil
}

func (r *restoreRun) reportRestoredUsersAndACLs(
	a *Access, existing *multiraftv1.ListUsersResponse, created int, withoutKeys []string,
) {
	r.options.Note(fmt.Sprintf("users restored: %d, ACLs restored: %d", created, len(a.Rules)))
	if len(withoutKeys) > 0 {
		r.options.Note("these users were restored without a password and need a client certificate or a new password " +
			"(mrctl user password NAME): " + formatTruncatedList(withoutKeys))
	}
	if !a.DistinguishedNames && slices.ContainsFunc(a.Rules, Rule.mayNameCertificate) {
		r.options.Note("ACLs for distinguished names, such as User:CN=NAME, apply to certificates in this cluster, " +
			"but may have had no effect in the backed-up one; to review them, run: mrctl acl list")
	}
	if a.Authorization && !existing.GetAuthorization() {
		r.options.Note("authorization was enabled in the backed-up cluster but is disabled in this one; " +
			"to enable it, run: mrctl cluster authorization on")
	}
}

func sortedKeys(set map[string]bool) (names []string) {
	for name := range set { // the order does not matter: names is sorted below
		names = append(names, name)
	}
	slices.SortFunc(names, strings.Compare)
	return names
}
