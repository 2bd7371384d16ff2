// Package consumergroups lists, describes and deletes consumer groups, commits their offsets,
// serves the heartbeats of gRPC members, and measures lag. It routes requests to the coordinators,
// which hold the state (see raftcore/coordinator). Its [Publisher] copies that state to the topic
// __consumer_offsets.
//
// That topic is an ordinary compacted one, because a view of the coordinators would need its own
// offsets, fetch path and leader epochs. Only the leader's memory tracks the changed keys, so a
// commit stores nothing more. A new leader compares the partition with its state, which also covers
// restores and disaster recovery. The command that changes the setting also creates or deletes the
// topic, so the two cannot disagree.
package consumergroups
