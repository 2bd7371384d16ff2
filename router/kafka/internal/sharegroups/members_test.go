package sharegroups

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// defaultBytesMax is the size of each table on a node with the default memory limit.
const defaultBytesMax = 64 << 20

// joinUntilError returns the number of members that joined.
func joinUntilError(m *Members, group, host string) (int, error) {
	for n := 0; ; n++ {
		_, err := m.put(group, Member{ID: fmt.Sprintf("%022d", n), Host: host, Topics: []string{"t"}}, time.Hour)
		if err != nil {
			return n, err
		}
	}
}

// Kafka allows at most 1,000 members in a group.
func TestMembersLimitGroupSize(t *testing.T) {
	m := NewMembers(defaultBytesMax)
	if n, err := joinUntilError(m, "g", "a"); n != 10_000 || !errors.Is(err, errGroupFull) {
		t.Fatalf("joined %d members, then got %v, want 10000 and %v", n, err, errGroupFull)
	}

	_, members := m.Describe("g")
	if epoch, err := m.put("g", members[0], time.Hour); epoch != members[0].Epoch || err != nil {
		t.Errorf("heartbeat in a full group = epoch %d, %v, want %d", epoch, err, members[0].Epoch)
	}

	m.leave("g", members[0].ID)
	_, err := m.put("g", Member{ID: "new"}, time.Hour)
	testkit.Must(t, err)
}

func TestMembersLimitMemory(t *testing.T) {
	m := NewMembers(12 << 10)
	for i, want := range []int{5, 5, 1} {
		host := fmt.Sprint(i)
		if n, err := joinUntilError(m, host, host); n != want || !errors.Is(err, errMembersFull) {
			t.Errorf("host %s joined %d members, then got %v, want %d and %v", host, n, err, want, errMembersFull)
		}
	}
}

func TestMembersExpireInAllGroups(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		m := NewMembers(defaultBytesMax)
		_, err := m.put("silent", Member{ID: "m", Host: "a"}, time.Second)
		testkit.Must(t, err)
		_, err = m.put("live", Member{ID: "m", Host: "b"}, time.Hour)
		testkit.Must(t, err)

		testkit.AdvanceClock(t, 2*time.Second)
		_, live := m.Describe("live")
		if len(live) != 1 || len(m.groups) != 1 || len(m.budget.bytesByHost) != 1 {
			t.Errorf("groups = %v, memory = %v, want only the live member", m.groups, m.budget.bytesByHost)
		}
	})
}
