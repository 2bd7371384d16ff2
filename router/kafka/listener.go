package kafka

import "github.com/multiraftd/multiraftd/router/broker"

// listener holds what the connections to one of the node's Kafka addresses share. Each address has
// its own handlers, because clients receive the matching address of every other node.
type listener struct {
	server  *Server
	broker  *broker.Direct
	offers  offerTable
	watcher arrivalWatcher

	records   recordHandler
	cluster   metadataHandler
	groups    groupHandler
	topics    topicHandler
	configs   configHandler
	placement placementHandler
	security  securityHandler
}

// newListener wires the handlers for the node's Kafka address with the index door.
func newListener(s *Server, door int) *listener {
	b := s.Broker
	cat := &catalog{broker: b, door: door}
	auth := &authorizer{gate: s.Gate, broker: b, catalog: cat}
	l := &listener{
		server:    s,
		broker:    b,
		watcher:   arrivalWatcher{broker: b, catalog: cat, arrivals: s.arrivals, logger: s.Logger},
		records:   recordHandler{broker: b, auth: auth},
		groups:    groupHandler{broker: b, auth: auth, catalog: cat},
		topics:    topicHandler{broker: b, auth: auth, catalog: cat, logger: s.Logger},
		configs:   configHandler{broker: b, auth: auth, catalog: cat, autoCreates: s.AutoCreate},
		placement: placementHandler{broker: b, auth: auth, catalog: cat},
		security:  securityHandler{broker: b, auth: auth},
	}
	l.cluster = metadataHandler{broker: b, auth: auth, catalog: cat, topics: &l.topics, autoCreates: s.AutoCreate, dataDir: s.DataDir}
	l.offers = offers(l)
	auth.offers = l.offers
	return l
}
