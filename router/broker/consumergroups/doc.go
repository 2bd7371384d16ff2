// Package consumergroups lists, describes and deletes consumer groups, commits their offsets,
// serves the heartbeats of gRPC members, and measures lag. It routes requests to the coordinators,
// which hold the state (see raftcore/coordinator). Its [Publisher] copies that state to the topic
// __consumer_offsets.
package consumergroups
