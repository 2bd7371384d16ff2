// Package settings defines how Kafka's topic settings behave in this server. Each setting takes
// effect, is stored without effect, or is rejected with an explanation. A setting is stored without
// effect only if it tunes Kafka's internals or the server already guarantees at least as much. A
// guarantee that the server cannot give is never accepted silently.
//
//	KafkaTopicSettings  the table of settings
//	ApplyChanges        validates a set of changes together and returns the new topic config
//	Setting             reports the effective value, and whether it was set explicitly
//	AppendRulesOf       returns the settings that affect an append
//	ClusterDefaults     the cluster-wide defaults, which Kafka calls broker settings
//
// Settings are stored as text with the topic (raftcore/metadata), in the normalized form that Kafka
// reports. The retention limits are also stored as numeric fields, and those fields are
// authoritative. The text of a retention setting records that the user set it explicitly. A topic
// without the delete policy stores its limits but ignores them, as in Kafka.
//
// The names of the settings are in internal/topicsetting, and CONTRIBUTING.md describes how to add one.
//
// The package does not handle requests. Validation runs on the metadata leader, so it may differ
// between builds. Logic on which all replicas must agree is in raftcore/metadata.
package settings
