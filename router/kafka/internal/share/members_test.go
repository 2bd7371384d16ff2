package share

import (
	"errors"
	"fmt"
	"runtime"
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
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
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

func liveHeapBytes() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// A full group takes over 2 MiB, which its last member must not keep.
func TestMembersFreeMemoryOnExpiry(t *testing.T) {
	before := liveHeapBytes()
	m := NewMembers(defaultBytesMax)
	_, err := m.put("g", Member{ID: "stays"}, 3*time.Hour)
	testkit.Must(t, err)
	if _, err := joinUntilError(m, "g", "a"); !errors.Is(err, errGroupFull) {
		t.Fatalf("joining = %v, want %v", err, errGroupFull)
	}

	m.removeExpired(time.Now().Add(2 * time.Hour))
	bytes := liveHeapBytes() - before
	if _, members := m.Describe("g"); len(members) != 1 || bytes > 1<<20 {
		t.Errorf("%d members remain in %d bytes, want 1 in less than 1 MiB", len(members), bytes)
	}
}
