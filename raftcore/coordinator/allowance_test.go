package coordinator

import (
	"fmt"
	"testing"
)

func TestFullCoordinatorRefusesHeaviestUserFirst(t *testing.T) {
	const share = 1_000_000
	r := newFixtureWithTopics(t)
	r.coordinator.SetMemory(share, 0)
	commitAs := func(user, group string) error {
		req := nonMemberOf(group)
		req.User = user
		return r.commit(req, 1, 10, "")
	}

	var err error
	for i := 0; err == nil; i++ {
		err = commitAs("careless", fmt.Sprint("job-", i))
	}
	r.wantError(err, ErrOffsetMemoryFull)
	if bytes := r.machine.storedBytes; bytes < share*79/100 {
		t.Errorf("a user who is alone got %d bytes, want the whole limit of %d", bytes, share*80/100)
	}

	r.wantError(commitAs("modest", "billing"), nil)
	_, err = r.join(JoinRequest{Group: "shipping", User: "modest", GeneratedMemberID: "m"})
	r.wantError(err, nil)
	r.wantError(commitAs("careless", "another"), ErrOffsetMemoryFull)
	r.wantError(commitAs("", "anonymous"), ErrOffsetMemoryFull)

	// However many users there are, half of the reserve stays for existing groups.
	for i := 0; commitAs(fmt.Sprint("user", i), fmt.Sprint("group-", i)) == nil; i++ {
		if bytes := r.machine.storedBytes; bytes > share*90/100 {
			t.Fatalf("new groups take %d bytes, want at most %d", bytes, share*90/100)
		}
	}
}
