package main

import (
	"encoding/base64"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	shareGroupLabel = "share"
	// shareFetchWaitMillis is the wait time of a ShareFetch that must return records.
	shareFetchWaitMillis = 8000
	// finalEpoch closes a share session, or leaves a share group.
	finalEpoch = -1
)

// These are the acknowledge types of ShareFetch and ShareAcknowledge.
const (
	ackAccept int8 = iota + 1
	ackRelease
	ackReject
	ackRenew
)

// shareMember is a share consumer of partition 0 of one topic.
type shareMember struct {
	s                         *script
	topic                     *topic
	group, id                 string
	version                   int16 // of ShareFetch and ShareAcknowledge
	leader                    route // has its own connection, because a share session ends with it
	memberEpoch, sessionEpoch int32
}

func newShareMember(s *script, t *topic, version int16) *shareMember {
	// Kafka's clients use UUIDs in Base64 as member IDs.
	id := base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, "%016d", s.nameCount))
	s.registerAlias(id, "member")

	return &shareMember{
		s:       s,
		topic:   t,
		group:   s.groups.name(shareGroupLabel),
		id:      id,
		version: version,
		leader:  s.withNewConn(s.routeToLeader(), s.cluster.addrs),
	}
}

func (m *shareMember) heartbeatRequest(epoch int32, topics ...string) *kmsg.ShareGroupHeartbeatRequest {
	return &kmsg.ShareGroupHeartbeatRequest{
		Version:              1,
		GroupID:              m.group,
		MemberID:             m.id,
		MemberEpoch:          epoch,
		SubscribedTopicNames: topics,
	}
}

// join sends heartbeats until the member has an assignment. They are not compared, because their
// number depends on timing in Kafka.
func (m *shareMember) join() {
	m.s.await("the share consumer has partitions", func() error {
		resp, err := call[*kmsg.ShareGroupHeartbeatResponse](m.s.client, m.s.primaryBroker,
			m.heartbeatRequest(m.memberEpoch, m.topic.name))
		m.s.must(err)
		m.s.must(firstError(resp))

		m.memberEpoch = resp.MemberEpoch
		if resp.Assignment == nil || len(resp.Assignment.TopicPartitions) == 0 {
			return errors.New("the assignment is empty")
		}
		return nil
	})
}

func (m *shareMember) leave() { m.s.send(m.s.routeToCoordinator(), m.heartbeatRequest(finalEpoch)) }

type ackBatch = kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch

func acks(first, last int64, types ...int8) ackBatch {
	return ackBatch{FirstOffset: first, LastOffset: last, AcknowledgeTypes: types}
}

func (m *shareMember) fetchRequest(waitMillis int32, batches ...ackBatch) *kmsg.ShareFetchRequest {
	return &kmsg.ShareFetchRequest{
		Version:           m.version,
		GroupID:           &m.group,
		MemberID:          &m.id,
		ShareSessionEpoch: m.sessionEpoch,
		MaxWaitMillis:     waitMillis,
		MinBytes:          1,
		MaxBytes:          1 << 20,
		MaxRecords:        100,
		BatchSize:         100,
		Topics: []kmsg.ShareFetchRequestTopic{{
			TopicID:    m.topic.id,
			Partitions: []kmsg.ShareFetchRequestTopicPartition{{AcknowledgementBatches: batches}},
		}},
	}
}

func (m *shareMember) acknowledgeRequest(batches ...ackBatch) *kmsg.ShareAcknowledgeRequest {
	var partition kmsg.ShareAcknowledgeRequestTopicPartition
	for _, b := range batches {
		partition.AcknowledgementBatches = append(partition.AcknowledgementBatches,
			kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch(b))
	}

	return &kmsg.ShareAcknowledgeRequest{
		Version:           m.version,
		GroupID:           &m.group,
		MemberID:          &m.id,
		ShareSessionEpoch: m.sessionEpoch,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{
			TopicID:    m.topic.id,
			Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{partition},
		}},
	}
}

// send sends the next request of the share session, with a note for the report.
func (m *shareMember) send(note string, req kmsg.Request) {
	m.s.annotateNextRequest(note)
	m.s.send(m.leader, req)
	m.sessionEpoch++
}
