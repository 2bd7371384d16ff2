package handler

import "errors"

// ErrGroupReadsUnauthorizedTopics is returned if the caller asks to describe a consumer group but
// may not describe one of its topics. As in Kafka, the whole description is refused instead of
// omitting that topic.
var ErrGroupReadsUnauthorizedTopics = errors.New(
	"cannot describe the consumer group: it reads topics that you are not authorized to describe")

// These errors of OffsetCommit and OffsetFetch have their own codes in ForGroup.
var (
	ErrUnknownTopicID         = errors.New("no topic has this ID")
	ErrOffsetsForUnknownTopic = errors.New(
		"the consumer group has offsets for a topic that is not in this node's metadata yet")
)
