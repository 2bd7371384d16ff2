package consumer

import (
	"slices"
	"testing"
)

func TestListSortsRunningGroupsFirst(t *testing.T) {
	var got []string
	for _, g := range sortRunningFirst([]consumerGroupSummary{
		{Group: "anonymous.1"},
		{Group: "anonymous.2", LagSeconds: new(int64(9000))},
		{Group: "flink", LagSeconds: new(int64(20))},
		{Group: "payments", MemberCount: 1, LagSeconds: new(int64(50_000))},
		{Group: "shipping", MemberCount: 2},
	}) {
		got = append(got, g.Group)
	}

	if want := []string{"payments", "shipping", "flink", "anonymous.2", "anonymous.1"}; !slices.Equal(got, want) {
		t.Errorf("sortRunningFirst() = %q, want %q", got, want)
	}
}
