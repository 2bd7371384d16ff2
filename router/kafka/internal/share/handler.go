package share

import (
	"context"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// idBytesMax limits the length of a group ID or member ID.
const idBytesMax = coordinator.GroupIDBytesMax

// defaultConfig applies to a group that is not in this node's metadata.
var defaultConfig, _ = share.ParseConfig(nil) // the defaults are valid

// Handler serves the share consumers of one Kafka address.
type Handler struct {
	broker         *broker.Local
	authorizer     *handler.Authorizer
	metadataLookup *handler.MetadataLookup
	members        *Members
	sessions       *Sessions
}

// NewHandler returns a Handler. All handlers of a node must use the same members and sessions.
func NewHandler(
	b *broker.Local, authorizer *handler.Authorizer, lookup *handler.MetadataLookup, members *Members,
	sessions *Sessions,
) *Handler {
	return &Handler{broker: b, authorizer: authorizer, metadataLookup: lookup, members: members, sessions: sessions}
}

// admit checks the permission on the group and the IDs of a request.
func (h *Handler) admit(ctx context.Context, req kmsg.Request, group, member string) error {
	if err := h.authorizer.AuthorizeGroup(ctx, req, group); err != nil {
		return err
	}
	if !isValidID(group) || !isValidID(member) {
		return errInvalidID
	}
	return nil
}

func isValidID(id string) bool {
	return len(id) <= idBytesMax && strings.TrimSpace(id) != "" && utf8.ValidString(id)
}

func (h *Handler) groupConfig(group string) *share.Config {
	if g, ok := h.broker.Table().Meta.ShareGroup(group); ok {
		return &g.Config
	}
	return &defaultConfig
}
