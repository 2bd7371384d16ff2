package admin

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// CreateUser creates a user together with the ACLs in the request.
func (s *AccessAdmin) CreateUser(
	ctx context.Context, req *multiraftv1.CreateUserRequest,
) (*multiraftv1.CreateUserResponse, error) {
	if req.GetName() == access.AnonymousUser && (req.Quota == nil || len(req.GetRules()) > 0) {
		return nil, errAnonymousIsReserved()
	}

	if len(req.GetRules()) > 0 {
		normalized, err := normalizeNewACLs(req.GetRules())
		if err != nil {
			return nil, err
		}
		req = proto.CloneOf(req)
		req.Rules = normalized
	}

	return runAccessChangeOnLeader(ctx, s, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.CreateUserResponse, error) {
			rules, err := parseACLs(req.GetRules())
			if err != nil {
				return nil, err
			}

			_, err = s.commitAccessChange(ctx, h, func(a *metadata.Access) (*metav1.ChangeAccess, error) {
				if _, ok := a.User(req.GetName()); ok {
					return nil, reason.Errorf(reason.UserExists, "user %.80q already exists", req.GetName())
				}

				user := &metav1.User{
					Name:        req.GetName(),
					Credentials: toMetadataCredentials(req.GetKeys()),
					Quota:       toMetadataQuota(req.GetQuota()),
					Groups:      sortedGroups(req.GetGroups()),
				}
				return &metav1.ChangeAccess{Users: []*metav1.User{user}, Rules: rules}, s.checkNewACLs(a, rules)
			})
			return &multiraftv1.CreateUserResponse{}, err
		})
}

func sortedGroups(names []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// AlterUser changes a user's password, quota or groups.
func (s *AccessAdmin) AlterUser(
	ctx context.Context, req *multiraftv1.AlterUserRequest,
) (*multiraftv1.AlterUserResponse, error) {
	return runAccessChangeOnLeader(ctx, s, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.AlterUserResponse, error) {
			if len(req.GetKeys()) == 0 && req.Quota == nil && req.Groups == nil {
				return nil, reason.InvalidField("keys",
					"the AlterUser request changes nothing; "+
						"set new SCRAM credentials (field keys), a quota or groups")
			}

			before, err := s.commitAccessChange(ctx, h, func(a *metadata.Access) (*metav1.ChangeAccess, error) {
				return buildAlterUserChange(a, req)
			})
			if err != nil {
				return nil, err
			}
			return &multiraftv1.AlterUserResponse{Revision: before.Revision() + 1}, nil
		})
}

func buildAlterUserChange(a *metadata.Access, req *multiraftv1.AlterUserRequest) (*metav1.ChangeAccess, error) {
	if req.GetName() == "" && req.Groups != nil {
		return nil, errUnknownUser("")
	}
	if req.GetPartly() {
		return buildUserUpsert(a, req)
	}
	if req.GetName() == "" && len(req.GetKeys()) == 0 {
		return &metav1.ChangeAccess{Quota: toMetadataQuota(req.GetQuota())}, nil
	}

	known, ok := a.User(req.GetName())
	if !ok {
		return nil, errUnknownUser(req.GetName())
	}

	next := proto.CloneOf(known)
	if len(req.GetKeys()) > 0 {
		next.Credentials = toMetadataCredentials(req.GetKeys())
	}
	if req.Quota != nil {
		next.Quota = toMetadataQuota(req.GetQuota())
	}
	if req.Groups != nil {
		next.Groups = sortedGroups(req.GetGroups().GetNames())
	}
	return &metav1.ChangeAccess{Users: []*metav1.User{next}}, nil
}

func errUnknownUser(name string) error {
	return reason.Errorf(reason.UnknownUser, "no user named %.80q", name)
}

func errLastAdmin() error {
	return reason.Errorf(reason.NotAllowed,
		"cannot remove the last administrator who can log in: the cluster could no longer be managed. "+
			"First create another user with a password who is listed in --admins or has the alter "+
			"permission on the cluster, "+
			"or make the change as an administrator who logs in with a client certificate or a token")
}

// DeleteUser deletes a user with its allow ACLs and quotas. The name stays denied whatever the user was denied.
func (s *AccessAdmin) DeleteUser(
	ctx context.Context, req *multiraftv1.DeleteUserRequest,
) (*multiraftv1.DeleteUserResponse, error) {
	return runAccessChangeOnLeader(ctx, s, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (resp *multiraftv1.DeleteUserResponse, err error) {
			_, err = s.commitAccessChange(ctx, h, func(a *metadata.Access) (c *metav1.ChangeAccess, err error) {
				if _, ok := a.User(req.GetName()); !ok {
					return nil, errUnknownUser(req.GetName())
				}

				c, resp = s.buildUserDeletion(a, req.GetName())
				return c, nil
			})
			if err != nil {
				return nil, err
			}
			return resp, nil
		})
}

func (s *AccessAdmin) buildUserDeletion(
	a *metadata.Access, name string,
) (*metav1.ChangeAccess, *multiraftv1.DeleteUserResponse) {
	c := &metav1.ChangeAccess{Gone: []string{name}, ClientQuotas: quotaDeletions(a, name)}
	principal := metadata.PrincipalOf(name)
	var kept, copied []acl.Rule
	if s.hasStrictACLs() {
		kept, copied = a.Rules().DeniesOf(principal), s.deps.Config.Authorizer.DeniesThroughGroups(a, name)
	}

	for _, r := range copied {
		c.Rules = append(c.Rules, metadata.RuleToProto(r))
	}
	return c, &multiraftv1.DeleteUserResponse{
		Rules:     uint32(len(a.Rules().Of(principal)) - len(kept)),
		KeptRules: toAPIAccessRules(slices.Concat(kept, copied)),
	}
}

// ListUsers lists users. It uses the local metadata if the metadata leader is unreachable.
func (s *AccessAdmin) ListUsers(
	ctx context.Context, req *multiraftv1.ListUsersRequest,
) (*multiraftv1.ListUsersResponse, error) {
	if req.GetWithKeys() && !s.mayReadCredentials(ctx) {
		return nil, reason.Errorf(reason.NotAllowed,
			"cannot read SCRAM credentials: authorization must be enabled, and you must log in (mrctl --user) as a "+
				"user listed in --admins")
	}

	resp, err := s.listAllUsers(ctx, req)
	if err != nil || !req.GetAcceptsOwnQuotas() || s.deps.Config.Authorizer.Sees(ctx, acl.ClusterResource) {
		return resp, err
	}
	return quotasOfUser(resp, access.UserFromContext(ctx)), nil
}

// quotasOfUser returns the quotas that can apply to a user: its own, the defaults, and those that all
// users of a client ID share.
func quotasOfUser(all *multiraftv1.ListUsersResponse, user string) *multiraftv1.ListUsersResponse {
	own := &multiraftv1.ListUsersResponse{OnlyUser: access.ClientText(user), Quota: all.GetQuota()}
	for _, u := range all.GetUsers() {
		if u.GetName() == user {
			own.Users = append(own.Users, &multiraftv1.UserSummary{Name: user, Quota: u.GetQuota()})
		}
	}
	for _, q := range all.GetClientQuotas() {
		if q.GetUser() == "" || q.GetUser() == user {
			own.ClientQuotas = append(own.ClientQuotas, q)
		}
	}
	return own
}

func (s *AccessAdmin) listAllUsers(
	ctx context.Context, req *multiraftv1.ListUsersRequest,
) (*multiraftv1.ListUsersResponse, error) {
	return runAccessQueryOnLeader(ctx, s, req, func(a *metadata.Access) *multiraftv1.ListUsersResponse {
		resp := &multiraftv1.ListUsersResponse{
			Authorization:          s.deps.Config.Authorizer.On(),
			Preparing:              s.deps.Config.Authorizer.Preparing(),
			Quota:                  toAPIQuota(a.QuotaOf("")),
			AuthenticationRequired: a.AuthenticationRequired(),
			Version:                uint32(s.deps.Backend.Version()),
			ClientQuotas:           toAPIClientQuotas(a),
		}

		matches := comparePasswords(a, req.GetCompare())
		for _, u := range a.Users() {
			one := &multiraftv1.UserSummary{
				Name:   u.GetName(),
				Groups: u.GetGroups(),
				Quota:  toAPIQuota(u.GetQuota()),
				Rules:  uint32(len(a.Rules().Of(metadata.PrincipalOf(u.GetName())))),
			}

			one.PasswordMatches = matches[u.GetName()]
			for _, c := range u.GetCredentials() {
				one.Salts = append(one.Salts, c.GetSalt())
				one.Mechanisms = append(one.Mechanisms, c.GetMechanism())
				one.Iterations = append(one.Iterations, c.GetIterations())
				if req.GetWithKeys() {
					one.Keys = append(one.Keys, &multiraftv1.PasswordKeys{
						Mechanism:  c.GetMechanism(),
						Salt:       c.GetSalt(),
						Iterations: c.GetIterations(),
						StoredKey:  c.GetStoredKey(),
						ServerKey:  c.GetServerKey(),
					})
				}
			}

			resp.Users = append(resp.Users, one)
		}
		return resp
	})
}

// mayReadCredentials reports whether the caller is an administrator and authorization is enabled.
// SCRAM credentials are restricted because they allow offline password guessing.
func (s *AccessAdmin) mayReadCredentials(ctx context.Context) bool {
	who, _ := access.CallerFromContext(ctx)
	return s.deps.Config.Authorizer.On() && s.deps.Config.Authorizer.IsAdmin(who)
}

// toMetadataCredentials converts SCRAM credentials from the API's type to the type that the cluster
// metadata stores. The result is sorted by mechanism.
func toMetadataCredentials(keys []*multiraftv1.PasswordKeys) (all []*metav1.Credential) {
	for _, k := range keys {
		all = append(all, &metav1.Credential{
			Mechanism:  k.GetMechanism(),
			Salt:       k.GetSalt(),
			Iterations: k.GetIterations(),
			StoredKey:  k.GetStoredKey(),
			ServerKey:  k.GetServerKey(),
		})
	}

	slices.SortFunc(all, func(a, b *metav1.Credential) int {
		return strings.Compare(a.GetMechanism(), b.GetMechanism())
	})
	return all
}

func toMetadataQuota(q *multiraftv1.UserQuota) *metav1.Quota {
	if q == nil {
		return nil
	}

	return &metav1.Quota{
		AppendBytes:  q.GetAppendBytes(),
		ReadBytes:    q.GetReadBytes(),
		AppendsAsAll: q.GetAppendsAsAll(),
		ReadsAsAll:   q.GetReadsAsAll(),
	}
}

func toAPIQuota(q *metav1.Quota) *multiraftv1.UserQuota {
	if q == nil {
		return nil
	}

	return &multiraftv1.UserQuota{
		AppendBytes:  q.GetAppendBytes(),
		ReadBytes:    q.GetReadBytes(),
		AppendsAsAll: q.GetAppendsAsAll(),
		ReadsAsAll:   q.GetReadsAsAll(),
	}
}

// buildUserUpsert returns a change that updates only the credentials and quota limits that
// req sets. The change creates the user if necessary, because Kafka's admin API has no separate
// request for creating a user.
func buildUserUpsert(a *metadata.Access, req *multiraftv1.AlterUserRequest) (*metav1.ChangeAccess, error) {
	if req.GetName() == "" && len(req.GetKeys()) == 0 {
		all := mergeQuota(a.QuotaOf(""), req.GetQuota())
		// An empty user name selects the default quota. The AsAll flags mean "use the default
		// quota", which makes no sense for the default itself, so clear them. A limit that had its
		// flag set becomes unlimited.
		all.AppendsAsAll = false
		all.ReadsAsAll = false
		return &metav1.ChangeAccess{Quota: all}, nil
	}

	next := &metav1.User{Name: req.GetName()}
	known, ok := a.User(req.GetName())
	if ok {
		next = proto.CloneOf(known)
	}

	for _, c := range toMetadataCredentials(req.GetKeys()) {
		if err := putCredential(next, c); err != nil {
			return nil, err
		}
	}

	if req.Quota != nil {
		own := next.GetQuota()
		if own == nil {
			own = &metav1.Quota{AppendsAsAll: true, ReadsAsAll: true}
		}
		next.Quota = mergeQuota(own, req.GetQuota())
		if next.Quota.GetAppendsAsAll() && next.Quota.GetReadsAsAll() {
			next.Quota = nil
		}
	}

	if req.Groups != nil {
		next.Groups = sortedGroups(req.GetGroups().GetNames())
	}

	switch {
	case isEmptyUser(next) && !ok:
		// The user does not exist and the request only removes values, so nothing changes.
		return &metav1.ChangeAccess{}, nil
	case isEmptyUser(next) && !isEmptyUser(known) && len(a.Rules().Of(metadata.PrincipalOf(req.GetName()))) == 0:
		// Kafka's admin API has no request for deleting a user either. A deletion would also remove the ACLs.
		return &metav1.ChangeAccess{Gone: []string{req.GetName()}}, nil
	}
	return &metav1.ChangeAccess{Users: []*metav1.User{next}}, nil
}

func isEmptyUser(u *metav1.User) bool {
	return u.GetQuota() == nil && len(u.GetCredentials()) == 0 && len(u.GetGroups()) == 0
}

// putCredential sets a user's credential for one SASL mechanism, or deletes it if c has no stored
// key.
func putCredential(u *metav1.User, c *metav1.Credential) error {
	i, ok := slices.BinarySearchFunc(u.GetCredentials(), c.GetMechanism(), func(c *metav1.Credential, m string) int {
		return strings.Compare(c.GetMechanism(), m)
	})
	deleting := len(c.GetStoredKey()) == 0
	switch {
	case deleting && !ok:
		return reason.Errorf(reason.UnknownUser,
			"cannot delete the credential: user %.80q has no SCRAM credential for SASL mechanism %.40s",
			u.GetName(), c.GetMechanism())
	case deleting:
		u.Credentials = slices.Delete(u.Credentials, i, i+1)
	case ok:
		u.Credentials[i] = c
	default:
		u.Credentials = slices.Insert(u.Credentials, i, c)
	}
	return nil
}

// mergeQuota returns a copy of q with change applied. The append limit and the read limit are
// independent. Each keeps its old value, unless change sets it to a positive value or to "use the
// default quota".
func mergeQuota(q *metav1.Quota, change *multiraftv1.UserQuota) *metav1.Quota {
	next := &metav1.Quota{
		AppendBytes:  q.GetAppendBytes(),
		ReadBytes:    q.GetReadBytes(),
		AppendsAsAll: q.GetAppendsAsAll(),
		ReadsAsAll:   q.GetReadsAsAll(),
	}

	if change.GetAppendsAsAll() || change.GetAppendBytes() > 0 {
		next.AppendBytes = change.GetAppendBytes()
		next.AppendsAsAll = change.GetAppendsAsAll()
	}
	if change.GetReadsAsAll() || change.GetReadBytes() > 0 {
		next.ReadBytes = change.GetReadBytes()
		next.ReadsAsAll = change.GetReadsAsAll()
	}
	return next
}
