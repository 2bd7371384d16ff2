package groups

import (
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/kafka/internal/authz"
	"github.com/multiraftd/multiraftd/router/kafka/internal/catalog"
)

// Handler serves consumer group membership, committed offsets and group administration.
type Handler struct {
	broker         *broker.Direct
	authorizer     *authz.Authorizer
	metadataLookup *catalog.Lookup
}

// NewHandler returns the consumer group handler of one Kafka address.
func NewHandler(b *broker.Direct, authorizer *authz.Authorizer, lookup *catalog.Lookup) *Handler {
	return &Handler{broker: b, authorizer: authorizer, metadataLookup: lookup}
}
