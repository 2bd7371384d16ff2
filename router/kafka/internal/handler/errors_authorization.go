package handler

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/access"
)

// authorizationErrorCodes maps a resource kind to two Kafka errors. The first means that the ACLs
// deny the request. The second is retriable: the node's ACLs may be stale, or the client must
// authenticate again.
var authorizationErrorCodes = map[acl.Kind][2]*kerr.Error{
	acl.Topic:   {kerr.TopicAuthorizationFailed, kerr.LeaderNotAvailable},
	acl.Group:   {kerr.GroupAuthorizationFailed, kerr.CoordinatorNotAvailable},
	acl.Cluster: {kerr.ClusterAuthorizationFailed, kerr.NotController},

	acl.TransactionalID: {kerr.TransactionalIDAuthorizationFailed, kerr.NotEnoughReplicas},
}

// CodeForAuthorization returns the Kafka error code of an authorization error, or false for any
// other error.
func CodeForAuthorization(err error) (int16, bool) {
	var d *access.DeniedError
	if !errors.As(err, &d) {
		return 0, false
	}
	if access.IsDeniedByACL(err) {
		return authorizationErrorCodes[d.Resource.Kind][0].Code, true
	}
	return authorizationErrorCodes[d.Resource.Kind][1].Code, true
}

// IsTemporaryDenial reports whether a request was denied only because the node's ACLs may be stale
// or the client must authenticate again.
func IsTemporaryDenial(err error) bool {
	_, denied := errors.AsType[*access.DeniedError](err)
	return denied && !access.IsDeniedByACL(err)
}
