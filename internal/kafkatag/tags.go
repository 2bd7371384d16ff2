package kafkatag

import (
	"encoding/binary"
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Tag identifies a tagged field. Kafka numbers its own from 0.
type Tag uint32

const (
	// CompactionOff marks a topic in a DescribeConfigs response that is not compacted, although its
	// cleanup policy includes "compact".
	CompactionOff Tag = 10_000
	// PromotedMillis holds the time at which a topic in a DescribeConfigs response was promoted.
	PromotedMillis Tag = 10_001
	// Authorization in a DescribeAcls request asks whether the cluster enforces its ACLs. The
	// response then has the tag too, with 1 if it does and 0 if not.
	Authorization Tag = 10_002
	// AppendTimes in a Fetch request asks the leader to replace the leader epoch of each batch with
	// the batch's append time, in Unix seconds.
	AppendTimes Tag = 10_003
	// ConsumersOnly marks a topic in a DescribeShareGroupOffsets response whose records only Kafka
	// consumers receive.
	ConsumersOnly Tag = 10_004
	// AuthenticationRequired comes with Authorization in a response, and marks a cluster that rejects
	// clients without credentials.
	AuthenticationRequired Tag = 10_005
	// GroupMembers comes with Authorization in a response. It maps the principal of each group of users to
	// the names of its stored members.
	GroupMembers Tag = 10_006
	// DeadLettersApproved marks a topic in a DescribeShareGroupOffsets response whose records may go to the
	// queue's dead-letter topic, whoever can read that.
	DeadLettersApproved Tag = 10_007
	// StrictACLs comes with Authorization in a response, and marks a cluster with raftcore.FeatureStrictACLs.
	StrictACLs Tag = 10_008
	// SubjectACLs in a DescribeAcls request asks for the ACLs on subjects too. The response lists them like
	// the others, with acl.Subject as their resource type.
	SubjectACLs Tag = 10_009
	// DeadRecords marks a topic in a DescribeShareGroupOffsets response in which the queue keeps a dead
	// record below a start offset.
	DeadRecords Tag = 10_010
)

// Mark adds t without a value.
func (t Tag) Mark(tags *kmsg.Tags) { tags.Set(uint32(t), []byte{1}) }

// IsIn reports whether tags has t.
func (t Tag) IsIn(tags *kmsg.Tags) bool {
	_, ok := t.find(tags)
	return ok
}

// SetInt adds t with a value.
func (t Tag) SetInt(tags *kmsg.Tags, n int64) {
	tags.Set(uint32(t), binary.BigEndian.AppendUint64(nil, uint64(n)))
}

// Int returns the value that SetInt has added. ok is false if it is missing or malformed.
func (t Tag) Int(tags *kmsg.Tags) (n int64, ok bool) {
	value, _ := t.find(tags)
	if len(value) != 8 {
		return 0, false
	}
	return int64(binary.BigEndian.Uint64(value)), true
}

// SetLists adds t with lists of names.
func (t Tag) SetLists(tags *kmsg.Tags, lists map[string][]string) {
	value, _ := json.Marshal(lists) // cannot fail for strings
	tags.Set(uint32(t), value)
}

// Lists returns the value that SetLists has added, or nil if tags lacks t.
func (t Tag) Lists(tags *kmsg.Tags) (lists map[string][]string, err error) {
	if value, ok := t.find(tags); ok {
		err = json.Unmarshal(value, &lists)
	}
	return lists, err
}

func (t Tag) find(tags *kmsg.Tags) (value []byte, ok bool) {
	if tags.Len() == 0 {
		return nil, false
	}

	tags.Each(func(key uint32, v []byte) {
		if key == uint32(t) {
			value, ok = v, true
		}
	})
	return value, ok
}
