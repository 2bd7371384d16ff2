package kafka

import (
	"cmp"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/kafka/internal/admin"
	"github.com/multiraftd/multiraftd/router/kafka/internal/groups"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
	"github.com/multiraftd/multiraftd/router/kafka/internal/share"
	"github.com/multiraftd/multiraftd/router/kafka/internal/stuckclient"
	"github.com/multiraftd/multiraftd/router/kafka/internal/txn"
)

// listener holds the request handlers for one of the node's Kafka addresses. Each address has its
// own handlers, because the broker addresses in a response depend on which listener the client
// connected to.
type listener struct {
	server             *Server
	security           *ListenerSecurity
	broker             *broker.Local
	supportedAPIs      apiTable
	stuckClientWatcher *stuckclient.Watcher

	recordHandler   recordHandler
	metadataHandler metadataHandler
	groups          *groups.Handler
	shareGroups     *share.Handler
	admin           admin.Handlers
	txn             *txn.Handler
	shareAdmin      *share.Admin
}

// newListener creates the request handlers for the node's Kafka address with the given index.
func newListener(s *Server, addrIndex int) *listener {
	b := s.Broker
	l := &listener{server: s, security: &s.Listeners[addrIndex], broker: b}
	lookup := handler.NewMetadataLookup(b, addrIndex)
	auth := handler.NewAuthorizer(s.Authorizer, b, lookup, l.requiredOpsFor)
	l.stuckClientWatcher = stuckclient.NewWatcher(int32(b.Node()), lookup.AdvertisedAddrs, s.Logger)

	serverConfig := admin.ServerConfig{
		AutoCreateTopics:     s.AutoCreateTopics,
		DataDir:              s.DataDir,
		ProducerExpiryMillis: cmp.Or(s.ProducerExpiry.Milliseconds(), partition.ProducerExpiryMillisDefault),
	}
	for _, other := range s.Listeners {
		serverConfig.ListenerProtocols = append(serverConfig.ListenerProtocols, other.protocol())
	}

	l.admin = admin.NewHandlers(b, auth, lookup, serverConfig, s.Logger)
	l.shareAdmin = share.NewAdmin(b, auth, lookup, s.shareMembers)
	l.groups = groups.NewHandler(b, auth, lookup, l.shareAdmin)
	l.shareGroups = share.NewHandler(b, auth, lookup, s.shareMembers, s.shareSessions)
	l.txn = txn.NewHandler(b, auth)

	l.recordHandler = recordHandler{
		broker:          b,
		authorizer:      auth,
		metadataLookup:  lookup,
		replicaSelector: broker.NewReplicaSelector(b),
	}
	l.metadataHandler = metadataHandler{
		broker:           b,
		authorizer:       auth,
		metadataLookup:   lookup,
		topicHandler:     l.admin.Topics,
		autoCreateTopics: s.AutoCreateTopics,

		logOffsetsTopicHint: sync.OnceFunc(func() {
			s.Logger.Info("Kafka client asked for topic __consumer_offsets, which is turned off; " +
				"to turn it on, run mrctl cluster defaults offsets.topic.enable=true")
		}),
	}

	l.supportedAPIs = withAuditLog(l, lookup, supportedAPIs(l))
	return l
}

func (l *listener) requiredOpsFor(req kmsg.Request) handler.RequiredOps {
	o, _ := l.supportedAPIs.find(req.Key())
	return o.requiredACLs
}
