package admin

import (
	"log/slog"

	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// Handlers holds the admin request handlers of one Kafka address.
type Handlers struct {
	Topics    *TopicHandler
	Configs   *ConfigHandler
	Placement *PlacementHandler
	Security  *SecurityHandler
	Cluster   *ClusterHandler
}

// ServerConfig holds the node's settings that DescribeConfigs and DescribeLogDirs report.
type ServerConfig struct {
	AutoCreateTopics bool
	DataDir          string
	// ProducerExpiryMillis applies unless the cluster sets producer.id.expiration.ms.
	ProducerExpiryMillis int64
	// ListenerProtocols holds the security protocol of each Kafka listener, such as SASL_SSL.
	ListenerProtocols []string
}

// NewHandlers returns the admin request handlers of one Kafka address.
func NewHandlers(
	b *broker.Local, auth *handler.Authorizer, lookup *handler.MetadataLookup, cfg ServerConfig, logger *slog.Logger,
) Handlers {
	return Handlers{
		Topics:    &TopicHandler{broker: b, authorizer: auth, metadataLookup: lookup, logger: logger},
		Configs:   &ConfigHandler{broker: b, authorizer: auth, metadataLookup: lookup, serverConfig: cfg},
		Placement: &PlacementHandler{broker: b, authorizer: auth, metadataLookup: lookup},
		Security:  &SecurityHandler{broker: b, authorizer: auth},
		Cluster:   &ClusterHandler{broker: b, authorizer: auth, dataDir: cfg.DataDir},
	}
}

// ClusterHandler serves the requests about the metadata quorum and the node's log directory.
type ClusterHandler struct {
	broker     *broker.Local
	authorizer *handler.Authorizer
	dataDir    string
}
