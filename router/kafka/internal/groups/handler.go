package groups

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// Handler serves consumer group membership, committed offsets and group administration.
type Handler struct {
	broker         *broker.Local
	authorizer     *handler.Authorizer
	metadataLookup *handler.MetadataLookup
	shareGroups    ShareGroups
}

// ShareGroups serves the part of ListGroups and DeleteGroups that concerns share groups.
type ShareGroups interface {
	// List returns the share groups that this node coordinates, regardless of ACLs.
	List() []kmsg.ListGroupsResponseGroup
	// Delete authorizes req, and deletes one share group.
	Delete(ctx context.Context, req *kmsg.DeleteGroupsRequest, group string) kmsg.DeleteGroupsResponseGroup
}

// NewHandler returns the consumer group handler of one Kafka address.
func NewHandler(
	b *broker.Local, authorizer *handler.Authorizer, lookup *handler.MetadataLookup, shares ShareGroups,
) *Handler {
	return &Handler{broker: b, authorizer: authorizer, metadataLookup: lookup, shareGroups: shares}
}
