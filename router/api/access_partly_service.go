package api

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/reason"
)

// alterPartly changes what a request names, and makes the user if there is none: so do Kafka's requests, which know keys and bounds one by
// one, and users that were never made.
func alterPartly(a *metadata.Access, req *multiraftv1.AlterUserRequest) (*metav1.ChangeAccess, error) {
	if req.GetName() == "" && len(req.GetKeys()) == 0 {
		all := withBounds(a.QuotaOf(""), req.GetQuota())
		all.AppendsAsAll, all.ReadsAsAll = false, false // it is that of all: there is no bound then
		return &metav1.ChangeAccess{Quota: all}, nil
	}
	next := &metav1.User{Name: req.GetName()}
	known, ok := a.User(req.GetName())
	if ok {
		next = proto.CloneOf(known)
	}
	for _, c := range credentialsOf(req.GetKeys()) {
		if err := putCredential(next, c); err != nil {
			return nil, err
		}
	}
	if req.Quota != nil {
		own := next.GetQuota()
		if own == nil {
			own = &metav1.Quota{AppendsAsAll: true, ReadsAsAll: true}
		}
		if next.Quota = withBounds(own, req.GetQuota()); next.Quota.GetAppendsAsAll() && next.Quota.GetReadsAsAll() {
			next.Quota = nil
		}
	}
	if !ok && next.GetQuota() == nil && len(next.GetCredentials()) == 0 {
		return &metav1.ChangeAccess{}, nil // nothing was to be taken from nobody
	}
	return &metav1.ChangeAccess{Users: []*metav1.User{next}}, nil
}

// putCredential replaces what a user has for a mechanism, or takes it away where there is no stored key.
func putCredential(u *metav1.User, c *metav1.Credential) error {
	i, ok := slices.BinarySearchFunc(u.GetCredentials(), c.GetMechanism(), func(c *metav1.Credential, m string) int { return strings.Compare(c.GetMechanism(), m) })
	gone := len(c.GetStoredKey()) == 0
	switch {
	case gone && !ok:
		return fail(reason.UnknownUser, "cannot delete the credential: user %.80q has no SCRAM credential for SASL mechanism %.40s", u.GetName(), c.GetMechanism())
	case gone:
		u.Credentials = slices.Delete(u.Credentials, i, i+1)
	case ok:
		u.Credentials[i] = c
	default:
		u.Credentials = slices.Insert(u.Credentials, i, c)
	}
	return nil
}

// withBounds is a quota with those bounds changed that are above 0, or to be as all users have them.
func withBounds(q *metav1.Quota, change *multiraftv1.UserQuota) *metav1.Quota {
	next := &metav1.Quota{AppendBytes: q.GetAppendBytes(), ReadBytes: q.GetReadBytes(), AppendsAsAll: q.GetAppendsAsAll(), ReadsAsAll: q.GetReadsAsAll()}
	if change.GetAppendsAsAll() || change.GetAppendBytes() > 0 {
		next.AppendBytes, next.AppendsAsAll = change.GetAppendBytes(), change.GetAppendsAsAll()
	}
	if change.GetReadsAsAll() || change.GetReadBytes() > 0 {
		next.ReadBytes, next.ReadsAsAll = change.GetReadBytes(), change.GetReadsAsAll()
	}
	return next
}
