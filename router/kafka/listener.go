package kafka

import (
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/kafka/internal/stuckclient"
)

// listener holds the request handlers for one of the node's Kafka addresses. Each address has its
// own handlers, because the broker addresses in a response depend on which listener the client
// connected to.
type listener struct {
	server             *Server
	broker             *broker.Direct
	supportedAPIs      apiTable
	stuckClientWatcher *stuckclient.Watcher

	recordHandler      recordHandler
	metadataHandler    metadataHandler
	groupHandler       groupHandler
	topicHandler       topicHandler
	configHandler      configHandler
	placementHandler   placementHandler
	securityHandler    securityHandler
	transactionHandler transactionHandler
}

// newListener creates the request handlers for the node's Kafka address with the given index.
func newListener(s *Server, addrIndex int) *listener {
	b := s.Broker
	cat := &metadataLookup{broker: b, listenerIndex: addrIndex}
	auth := &authorizer{accessGate: s.AccessGate, broker: b, metadataLookup: cat}
	l := &listener{
		server:             s,
		broker:             b,
		stuckClientWatcher: stuckclient.NewWatcher(int32(b.Node()), cat.advertisedAddrs, s.Logger),
		recordHandler: recordHandler{
			broker:          b,
			authorizer:      auth,
			metadataLookup:  cat,
			replicaSelector: broker.NewReplicaSelector(b),
		},
		groupHandler:       groupHandler{broker: b, authorizer: auth, metadataLookup: cat},
		topicHandler:       topicHandler{broker: b, authorizer: auth, metadataLookup: cat, logger: s.Logger},
		configHandler:      configHandler{broker: b, authorizer: auth, metadataLookup: cat, serverConfig: &s.Config},
		placementHandler:   placementHandler{broker: b, authorizer: auth, metadataLookup: cat},
		securityHandler:    securityHandler{broker: b, authorizer: auth},
		transactionHandler: transactionHandler{broker: b, authorizer: auth},
	}

	l.metadataHandler = metadataHandler{
		broker:           b,
		authorizer:       auth,
		metadataLookup:   cat,
		topicHandler:     &l.topicHandler,
		autoCreateTopics: s.AutoCreateTopics,
		dataDir:          s.DataDir,
	}

	l.supportedAPIs = withAuditLog(l, supportedAPIs(l))
	auth.supportedAPIs = l.supportedAPIs
	return l
}
