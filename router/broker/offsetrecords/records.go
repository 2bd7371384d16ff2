package offsetrecords

import (
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
)

// These are the versions of the records in the offsets topic. The values have the newest versions that
// Burrow 1.2.1 decodes.
const (
	offsetKeyVersion   = 1
	offsetValueVersion = 3
	groupKeyVersion    = 2
	groupValueVersion  = 1
)

// groupValueBytesMax keeps the record of a large consumer group below the topic's max.message.bytes.
const groupValueBytesMax = 512 << 10

// Encode returns Kafka's record for a change. topic is the name of an offset's topic. The value
// of a tombstone is nil.
func Encode(c coordinator.Change, topic string) (key, value []byte) {
	if c.IsGroup() {
		k := kmsg.GroupMetadataKey{Version: groupKeyVersion, Group: c.Group}
		return k.AppendTo(nil), encodeGroup(c.Generation)
	}

	k := kmsg.OffsetCommitKey{
		Version: offsetKeyVersion, Group: c.Group, Topic: topic, Partition: int32(c.PartitionIndex),
	}
	return k.AppendTo(nil), encodeOffset(c.Offset)
}

func encodeOffset(o *coordinatorv1.Committed) []byte {
	if o == nil {
		return nil
	}

	v := kmsg.OffsetCommitValue{
		Version:         offsetValueVersion,
		Offset:          o.GetOffset(),
		LeaderEpoch:     o.GetLeaderEpoch(),
		Metadata:        o.GetMetadata(),
		CommitTimestamp: o.GetTimeMs(),
	}
	return v.AppendTo(nil)
}

// encodeGroup omits the members if they do not fit in groupValueBytesMax.
func encodeGroup(g *coordinatorv1.Generation) []byte {
	if g == nil {
		return nil
	}

	v := kmsg.GroupMetadataValue{
		Version:      groupValueVersion,
		ProtocolType: shortString(g.GetProtocolType()),
		Generation:   g.GetNumber(),
		Protocol:     nullableString(g.GetProtocol()),
		Leader:       nullableString(g.GetLeader()),
	}
	for _, m := range g.GetMembers() {
		v.Members = append(v.Members, encodeMember(m, g.GetProtocol()))
	}

	if value := v.AppendTo(nil); len(value) <= groupValueBytesMax {
		return value
	}
	v.Members = nil
	return v.AppendTo(nil)
}

func encodeMember(m *coordinatorv1.Member, protocol string) kmsg.GroupMetadataValueMember {
	member := kmsg.GroupMetadataValueMember{
		MemberID:               shortString(m.GetId()),
		ClientID:               shortString(m.GetClientId()),
		ClientHost:             shortString(m.GetHost()),
		RebalanceTimeoutMillis: int32(m.GetRebalanceMs()),
		SessionTimeoutMillis:   int32(m.GetSessionMs()),
		Assignment:             m.GetAssignment(),
	}

	for _, p := range m.GetProtocols() {
		if p.GetName() == protocol {
			member.Subscription = p.GetMetadata()
		}
	}
	return member
}

// shortString cuts a client's text to what the two-byte length of a string can express.
func shortString(s string) string { return s[:min(len(s), math.MaxInt16)] }

func nullableString(s string) *string {
	if s == "" {
		return nil
	}
	return new(shortString(s))
}
