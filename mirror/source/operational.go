package source

import (
	"regexp"
	"strings"
)

// operationalTopic matches the topics that brokers, their monitoring and MirrorMaker 2 keep writing.
// They describe the source cluster, and would keep a promotion from ever seeing an idle source.
var operationalTopic = regexp.MustCompile(`^(` + strings.Join([]string{
	`__amazon_msk_canary(_state)?`, `__strimzi_canary`, `__remote_log_metadata`,
	`__CruiseControlMetrics`, `__KafkaCruiseControl.*`, `strimzi\.cruisecontrol\..*`,
	`_confluent-(metrics|telemetry-metrics|monitoring|link-metadata|tier-state|controlcenter.*)`,
	`_confluent_balancer_.*`, `__?redpanda\..*`,
	`heartbeats`, `mm2-.*\.internal`, `.+\.checkpoints\.internal`,
}, "|") + `)$`)

// IsOperational reports whether a topic is excluded by default.
func (m *Metadata) IsOperational(topic string) bool {
	// Applications also name topics "X.heartbeats", but only MirrorMaker 2 creates both.
	alias, isHeartbeats := strings.CutSuffix(topic, ".heartbeats")
	return operationalTopic.MatchString(topic) || isHeartbeats && m.Topics[alias+".checkpoints.internal"] != nil
}
