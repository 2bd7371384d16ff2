// Package quotaspec defines client quotas for nodes and clients: the entities that can have one, the
// limits, and Kafka's order of precedence. It also converts them to and from the gRPC API.
package quotaspec
