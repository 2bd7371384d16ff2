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
		t.Errorf("ParseAssignment(AppendAssignment()) = %v, %v, want %v", got, err, want)
	}
	if got, err := ParseAssignment(nil); err != nil || got != nil {
		t.Errorf("ParseAssignment(nil) = %v, %v, want nil, nil", got, err)
	}
}

func TestParseSubscriptionAllVersions(t *testing.T) {
	for version := range int16(4) {
		m := kmsg.NewConsumerMemberMetadata()
		m.Version = version
		m.Topics = []string{"a", "b"}
		m.OwnedPartitions = []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: "a", Partitions: []int32{3}}}

		want := Subscription{Topics: m.Topics}
		if version >= 1 {
			want.Owned = []Partitions{{"a", []uint32{3}}}
		}
		if got, err := ParseSubscription(m.AppendTo(nil)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("ParseSubscription(v%d) = %v, %v, want %v", version, got, err, want)
		}
	}
}

func TestSubscriptionRoundTrip(t *testing.T) {
	want := Subscription{Topics: []string{"a", "b"}, Owned: []Partitions{{"a", []uint32{0, 2}}}}
	if got, err := ParseSubscription(AppendSubscription(nil, want)); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("ParseSubscription(AppendSubscription()) = %v, %v, want %v", got, err, want)
	}
}

func TestAssignmentRejectsNegativePartition(t *testing.T) {
	a := kmsg.NewConsumerMemberAssignment()
	a.Topics = []kmsg.ConsumerMemberAssignmentTopic{{Topic: "a", Partitions: []int32{-1}}}
	if got, err := ParseAssignment(a.AppendTo(nil)); err == nil {
		t.Errorf("ParseAssignment(partition -1) = %v, want an error", got)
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
			t.Errorf("ParseAssignment(AppendAssignment(%v)) = %v, %v, want %d topics", all, again, err, len(all))
		}
	})
}
