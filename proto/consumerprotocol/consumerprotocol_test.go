package consumerprotocol

import (
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestAssignmentRoundTrip(t *testing.T) {
	want := []Partitions{{"a", []uint32{0, 2}}, {"b", []uint32{1}}}
	got, err := ParseAssignment(AppendAssignment(nil, want))
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%v, %v", got, err)
	}
	if got, err := ParseAssignment(nil); err != nil || got != nil {
		t.Errorf("of nothing: %v, %v", got, err)
	}
}

func TestParseSubscriptionAllVersions(t *testing.T) {
	for version := range int16(4) {
		m := kmsg.NewConsumerMemberMetadata()
		m.Version, m.Topics = version, []string{"a", "b"}
		m.OwnedPartitions = []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: "a", Partitions: []int32{3}}}
		want := Subscription{Topics: m.Topics}
		if version >= 1 {
			want.Owned = []Partitions{{"a", []uint32{3}}}
		}
		if got, err := ParseSubscription(m.AppendTo(nil)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("version %d: %v, %v", version, got, err)
		}
	}
}

func TestSubscriptionRoundTrip(t *testing.T) {
	want := Subscription{Topics: []string{"a", "b"}, Owned: []Partitions{{"a", []uint32{0, 2}}}}
	if got, err := ParseSubscription(AppendSubscription(nil, want)); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%v, %v", got, err)
	}
}

func TestAssignmentRejectsNegativePartition(t *testing.T) {
	a := kmsg.NewConsumerMemberAssignment()
	a.Topics = []kmsg.ConsumerMemberAssignmentTopic{{Topic: "a", Partitions: []int32{-1}}}
	if got, err := ParseAssignment(a.AppendTo(nil)); err == nil {
		t.Errorf("it is read as %v", got)
	}
}

func FuzzParse(f *testing.F) {
	f.Add(AppendAssignment(nil, []Partitions{{"a", []uint32{0, 2}}}))
	f.Add([]byte{0, 3, 0x7f, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, err := ParseSubscription(b); err != nil && len(b) == 0 {
			return
		}
		all, err := ParseAssignment(b)
		if err != nil {
			return
		}
		again, err := ParseAssignment(AppendAssignment(nil, all))
		if err != nil || len(again) != len(all) {
			t.Errorf("%v is written and read as %v, %v", all, again, err)
		}
	})
}
