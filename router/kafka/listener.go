package kafka

import "github.com/multiraftd/multiraftd/router/broker"

// listener holds the request handlers for one of the node's Kafka addresses. Each address has its
// own handlers, because the broker addresses in a response depend on which listener the client
// connected to.
type listener struct {
	server       *Server
	broker       *broker.Direct
	apis         apiTable
	stuckWatcher stuckClientWatcher

	records   recordHandler
	cluster   metadataHandler
	groups    groupHandler
	topics    topicHandler
	configs   configHandler
	placement placementHandler
	security  securityHandler
}

// newListener wires the handlers for the node's Kafka address at addrIndex.
func newListener(s *Server, addrIndex int) *listener {
	b := s.Broker
	cat := &catalog{broker: b, listenerIndex: addrIndex}
	auth := &authorizer{gate: s.Gate, broker: b, catalog: cat}
	l := &listener{
		server:       s,
		broker:       b,
		stuckWatcher: stuckClientWatcher{broker: b, catalog: cat, tracker: s.stuckClients, logger: s.Logger},
		records:      recordHandler{broker: b, auth: auth},
		groups:       groupHandler{broker: b, auth: auth, catalog: cat},
		topics:       topicHandler{broker: b, auth: auth, catalog: cat, logger: s.Logger},
		configs:      configHandler{broker: b, auth: auth, catalog: cat, autoCreateTopics: s.AutoCreateTopics},
		placement:    placementHandler{broker: b, auth: auth, catalog: cat},
		security:     securityHandler{broker: b, auth: auth},
	}
	l.cluster = metadataHandler{broker: b, auth: auth, catalog: cat, topics: &l.topics, autoCreateTopics: s.AutoCreateTopics, dataDir: s.DataDir}
	l.apis = supportedAPIs(l)
	auth.apis = l.apis
	return l
}
