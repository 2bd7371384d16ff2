package admin

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/async"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/scram"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// scramMechanisms maps Kafka's SCRAM mechanism numbers to mechanisms.
var scramMechanisms = map[int8]scram.Mechanism{1: scram.SHA256, 2: scram.SHA512}

// DescribeCredentials lists the SCRAM mechanisms of users. As in Kafka, a user without a password
// is treated as not found.
func (h *SecurityHandler) DescribeCredentials(
	ctx context.Context, req *kmsg.DescribeUserSCRAMCredentialsRequest,
) kmsg.Response {
	resp := kmsg.NewPtrDescribeUserSCRAMCredentialsResponse()
	err := h.authorizer.AuthorizeCluster(ctx, req)
	var all *multiraftv1.ListUsersResponse
	if err == nil {
		all, err = h.broker.Users(ctx)
	}

	resp.ErrorCode, resp.ErrorMessage = securityErrorCodeAndMessage(err)
	if err != nil {
		// Kafka repeats the error for each requested user, without the user's name.
		resp.Results = slices.Repeat([]kmsg.DescribeUserSCRAMCredentialsResponseResult{{
			ErrorCode:    resp.ErrorCode,
			ErrorMessage: resp.ErrorMessage,
		}}, len(req.Users))
		return resp
	}

	if len(req.Users) == 0 {
		for _, u := range all.GetUsers() {
			if len(u.GetMechanisms()) > 0 {
				resp.Results = append(resp.Results, newCredentialsResult(u.GetName(), u))
			}
		}
		return resp
	}

	mentions := map[string]int{}
	byName := map[string]*multiraftv1.UserSummary{}
	for _, u := range all.GetUsers() {
		byName[u.GetName()] = u
	}

	for _, u := range req.Users {
		mentions[u.Name]++
	}

	for _, u := range req.Users {
		if mentions[u.Name] > 0 {
			resp.Results = append(resp.Results, describeRequestedUser(u.Name, mentions[u.Name], byName[u.Name]))
			mentions[u.Name] = 0
		}
	}

	return resp
}

// describeRequestedUser returns the result for a user that the request names. user is nil if no
// user has that name.
func describeRequestedUser(
	name string, timesRequested int, user *multiraftv1.UserSummary,
) kmsg.DescribeUserSCRAMCredentialsResponseResult {
	result := kmsg.NewDescribeUserSCRAMCredentialsResponseResult()
	result.User = name
	switch {
	case timesRequested > 1:
		result.ErrorCode = kerr.DuplicateResource.Code
		result.ErrorMessage = new("the request lists the same user more than once")
	case len(user.GetMechanisms()) == 0:
		result.ErrorCode = kerr.ResourceNotFound.Code
		result.ErrorMessage = new(fmt.Sprintf("user %.80q has no SCRAM credentials", name))
	default:
		return newCredentialsResult(name, user)
	}
	return result
}

func newCredentialsResult(name string, u *multiraftv1.UserSummary) kmsg.DescribeUserSCRAMCredentialsResponseResult {
	result := kmsg.NewDescribeUserSCRAMCredentialsResponseResult()
	result.User = name
	result.ErrorMessage = new(string)
	for number := range int8(len(scramMechanisms)) {
		i := slices.Index(u.GetMechanisms(), string(scramMechanisms[number+1]))
		if i >= 0 && i < len(u.GetIterations()) {
			info := kmsg.NewDescribeUserSCRAMCredentialsResponseResultCredentialInfo()
			info.Mechanism = number + 1
			info.Iterations = int32(u.GetIterations()[i])
			result.CredentialInfos = append(result.CredentialInfos, info)
		}
	}
	return result
}

// AlterCredentials sets and deletes SCRAM credentials, one user at a time. If any change for a user
// is invalid, that user is left unchanged.
func (h *SecurityHandler) AlterCredentials(
	ctx context.Context, req *kmsg.AlterUserSCRAMCredentialsRequest,
) kmsg.Response {
	resp := kmsg.NewPtrAlterUserSCRAMCredentialsResponse()
	denied := h.authorizer.AuthorizeCluster(ctx, req)

	var order []string
	changes := map[string]*credentialChange{}
	of := func(name string) *credentialChange {
		if changes[name] == nil {
			order = append(order, name)
			changes[name] = &credentialChange{}
		}
		return changes[name]
	}

	for _, d := range req.Deletions {
		of(d.Name).remove(d.Name, d.Mechanism)
	}

	for _, u := range req.Upsertions {
		of(u.Name).upsert(u)
	}

	resp.Results = make([]kmsg.AlterUserSCRAMCredentialsResponseResult, len(order))
	async.ForEach(ConcurrentChangesMax, len(order), func(i int) {
		name, err := order[i], denied
		if err == nil {
			err = changes[name].err
		}

		if err == nil {
			err = h.broker.AlterUser(ctx, &multiraftv1.AlterUserRequest{
				Name:   name,
				Keys:   changes[name].scramKeys,
				Partly: true,
			})
		}

		result := &resp.Results[i]
		result.User = name
		result.ErrorCode, result.ErrorMessage = handler.CodeWithMessage(mapSecurityError(err))
	})

	return resp
}

// credentialChange collects the changes to one user's SCRAM keys, or the first validation error.
type credentialChange struct {
	scramKeys []*multiraftv1.PasswordKeys
	err       error
}

func (k *credentialChange) remove(user string, mechanism int8) {
	if m, ok := k.validateUserAndMechanism(user, mechanism); ok {
		k.scramKeys = append(k.scramKeys, &multiraftv1.PasswordKeys{Mechanism: string(m)})
	}
}

func (k *credentialChange) upsert(u kmsg.AlterUserSCRAMCredentialsRequestUpsertion) {
	switch m, ok := k.validateUserAndMechanism(u.Name, u.Mechanism); {
	case !ok:
	case len(u.SaltedPassword) != m.KeyBytes():
		k.recordError(kerr.UnacceptableCredential,
			"a salted password for SASL mechanism %s must have %d bytes, but has %d",
			m, m.KeyBytes(), len(u.SaltedPassword))
	case u.Iterations < scram.Iterations || u.Iterations > scram.IterationsMax:
		k.recordError(kerr.UnacceptableCredential, "the SCRAM iteration count must be between %d and %d, but is %d",
			scram.Iterations, scram.IterationsMax, u.Iterations)
	default:
		keys := m.Salted(u.SaltedPassword, u.Salt, int(u.Iterations))
		k.scramKeys = append(k.scramKeys, &multiraftv1.PasswordKeys{
			Mechanism:  string(m),
			Salt:       u.Salt,
			Iterations: uint32(u.Iterations),
			StoredKey:  keys.Stored,
			ServerKey:  keys.Server,
		})
	}
}

// validateUserAndMechanism checks the user name and SCRAM mechanism of one credential change. It
// returns false if this change or an earlier change for the same user is invalid.
func (k *credentialChange) validateUserAndMechanism(user string, mechanism int8) (scram.Mechanism, bool) {
	m, known := scramMechanisms[mechanism]
	switch {
	case user == "":
		k.recordError(kerr.UnacceptableCredential, "the user name must not be empty")
	case !known:
		k.recordError(kerr.UnsupportedSaslMechanism, "unknown SCRAM mechanism %d", mechanism)
	case slices.ContainsFunc(k.scramKeys, func(other *multiraftv1.PasswordKeys) bool {
		return other.GetMechanism() == string(m)
	}):
		k.recordError(kerr.DuplicateResource, "the request changes this user's password for %s more than once", m)
	}
	return m, k.err == nil
}

// recordError records an error, unless one is already recorded.
func (k *credentialChange) recordError(code *kerr.Error, format string, args ...any) {
	if k.err == nil {
		k.err = handler.NewError(code.Code, fmt.Sprintf(format, args...))
	}
}
