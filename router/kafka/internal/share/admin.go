package share

import (
	"context"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// requestTimeout limits the wait for other nodes. It is shorter than the Java client's request
// timeout.
const requestTimeout = 25 * time.Second

// Admin serves the administration of share groups.
type Admin struct {
	broker         *broker.Local
	authorizer     *handler.Authorizer
	metadataLookup *handler.MetadataLookup
	members        *Members
}

// NewAdmin returns the handler of one Kafka address.
func NewAdmin(b *broker.Local, auth *handler.Authorizer, lookup *handler.MetadataLookup, m *Members) *Admin {
	return &Admin{broker: b, authorizer: auth, metadataLookup: lookup, members: m}
}

// admit returns an error unless the caller may send req for the group, and this node coordinates
// it.
func (h *Admin) admit(ctx context.Context, req kmsg.Request, group string) error {
	if err := h.authorizer.AuthorizeGroup(ctx, req, group); err != nil {
		return err
	}
	if metadata.ValidateShareGroupName(group) != nil || !utf8.ValidString(group) {
		return errInvalidGroupID
	}
	if !h.broker.Coordinates(group) {
		return errNotCoordinator
	}
	return nil
}

// admitChange is admit for a request that requires a group without members. That rule only protects
// operators from mistakes: a change is safe if a member joins meanwhile.
func (h *Admin) admitChange(ctx context.Context, req kmsg.Request, group string) error {
	if err := h.admit(ctx, req, group); err != nil {
		return err
	}
	if _, members := h.members.Describe(group); len(members) > 0 {
		return errHasMembers
	}
	return nil
}

// checkACLsCurrent returns a retriable error if topics may have been hidden only because the node's
// ACLs are stale.
func (h *Admin) checkACLsCurrent(ctx context.Context, group string) error {
	return h.authorizer.Access.CheckCurrent(ctx, groupResource(group))
}

func groupResource(name string) acl.Resource { return acl.Resource{Kind: acl.Group, Name: name} }
