package main

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
)

// settingsByKafkaKey maps Kafka's broker settings to the settings that replace them.
var settingsByKafkaKey = map[string]string{
	"advertised.listeners":                "advertise-kafka",
	"authorizer.class.name":               "authorization",
	"auto.create.topics.enable":           "kafka-auto-create",
	"broker.id":                           "node-id",
	"broker.rack":                         "rack",
	"broker.session.timeout.ms":           "election-timeout",
	"controller.listener.names":           "peer-addr",
	"controller.quorum.voters":            "bootstrap join",
	"group.initial.rebalance.delay.ms":    "initial-rebalance-delay",
	"inter.broker.listener.name":          "peer-addr",
	"kafka.heap.opts":                     "memory",
	"leader.replication.throttled.rate":   "snapshot-rate",
	"listener.security.protocol.map":      "kafka-tls kafka-sasl",
	"listeners":                           "kafka-addr",
	"log.cleaner.io.max.bytes.per.second": "compaction-rate",
	"log.dir":                             "data-dir",
	"log.dirs":                            "data-dir",
	"max.connections":                     "client-connections-max",
	"node.id":                             "node-id",
	"producer.id.expiration.ms":           "producer-expiry",
	"sasl.enabled.mechanisms":             "kafka-sasl",
	"sasl.oauthbearer.expected.audience":  "oauth-audience",
	"sasl.oauthbearer.expected.issuer":    "oauth-issuer",
	"sasl.oauthbearer.jwks.endpoint.url":  "oauth-keys",
	"sasl.oauthbearer.sub.claim.name":     "oauth-user-claim",
	"ssl.client.auth":                     "client-tls-ca kafka-tls-client-auth",
	"ssl.keystore.location":               "client-tls-cert client-tls-key",
	"ssl.truststore.location":             "client-tls-ca",
	"super.users":                         "admins",
}

// adviceByKafkaKeyPrefix covers Kafka's broker settings that no setting replaces.
var adviceByKafkaKeyPrefix = []struct{ prefixes, advice string }{
	{"num.partitions default.replication.factor log.retention. message.max.bytes offsets.retention.minutes " +
		"transactional.id.expiration.ms log.local.retention.",
		"set it with mrctl cluster defaults"},
	{"log.cleanup. log.cleaner. log.message. log.segment. log.roll. compression.type",
		"set it for each topic with mrctl topic alter --config"},
	{"delete.topic.enable", "topics can always be deleted; see mrctl cluster keep-deleted"},
	{"sasl.", "SCRAM and PLAIN are always available, oauth-keys enables OAUTHBEARER, and kafka-sasl requires a login"},
	{"ssl.principal.mapping.rules", "a certificate matches its common name and its distinguished name, so remove it"},
	{"listener.name.", "name the listener in kafka-addr, and use that name in kafka-tls, kafka-tls-cert, " +
		"kafka-tls-key, kafka-tls-ca, kafka-tls-client-auth and kafka-sasl"},
	{"process.roles replica.selector.class min.insync.replicas unclean.leader. auto.leader. log.flush. offsets. " +
		"num.network.threads num.io.threads zookeeper. transaction.state.log.",
		"multiraftd has no such setting, so remove it"},
}

// kafkaKeyHint returns a suffix for an "unknown key" error if key is one of Kafka's broker settings,
// and otherwise "". The key may be spelled as a flag or a variable. spell converts the name of a
// setting to the same spelling.
func kafkaKeyHint(key string, spell func(setting string) string) string {
	key = strings.NewReplacer("-", ".", "_", ".").Replace(strings.ToLower(key))
	if settings, ok := settingsByKafkaKey[key]; ok {
		names := strings.Fields(settings)
		for i, name := range names {
			names[i] = spell(name)
		}
		return ": this is a Kafka broker setting; see " + strings.Join(names, " and ") + " instead"
	}

	for _, row := range adviceByKafkaKeyPrefix {
		for prefix := range strings.FieldsSeq(row.prefixes) {
			if strings.HasPrefix(key, prefix) {
				return ": this is a Kafka broker setting; " + row.advice
			}
		}
	}
	return ""
}

// explainFlagError adds a hint to the error for an unknown flag: the equivalent of a Kafka broker
// setting if the command takes a node's settings, and otherwise a similar flag.
func explainFlagError(cmd *cobra.Command, err error) string {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if ok && cmd.Flags().Lookup("advertise-peer") != nil {
		hint := kafkaKeyHint(unknown.GetSpecifiedName(), func(setting string) string { return "--" + setting })
		if hint != "" {
			return err.Error() + hint
		}
	}
	return cliutil.ExplainFlagError(cmd, err).Error()
}
