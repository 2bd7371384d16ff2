package share

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/test/testkit"
)

type numberedConn struct {
	Conn
	number int
}

type recordedLocks struct {
	lastOwner share.Owner
	releases  []string
}

func (l *recordedLocks) NewOwner() share.Owner {
	l.lastOwner++
	return l.lastOwner
}

func (l *recordedLocks) EndLocks(_ string, owner share.Owner, partitions []broker.SharePartition, e share.Ending) {
	if len(partitions) > 0 {
		l.releases = append(l.releases, fmt.Sprintf("owner %d, counts %v", owner, e == share.Broken))
	}
}

// Kafka allows 2,000 sessions on a broker by default.
func TestSessionsLimitMemory(t *testing.T) {
	table := NewSessions(&recordedLocks{}, defaultBytesMax)
	open := func(host string, n int) error {
		s := table.open(sessionKey{group: host, member: fmt.Sprintf("%022d", n)}, numberedConn{}, host)
		return table.update(s, []partitionKey{{number: 0}, {number: 1}, {number: 2}, {number: 3}}, nil)
	}

	var err error
	for n := 0; err == nil; n++ {
		err = open("a", n)
	}
	if n := len(table.byKey); n < 20_000 || n > 22_000 || !errors.Is(err, errSessionsFull) {
		t.Errorf("opened %d sessions, then got %v, want about 21000 and %v", n, err, errSessionsFull)
	}
	testkit.Must(t, open("b", 0))

	table.CloseConn(numberedConn{}, share.Broken)
	if len(table.byKey) != 0 || len(table.byConn) != 0 || table.budget.usedBytes != 0 {
		t.Errorf("CloseConn left %d sessions and %d bytes, want none", len(table.byKey), table.budget.usedBytes)
	}
}

// A consumer can reconnect before the node notices that its old connection broke.
func TestSessionsReplaceOldSession(t *testing.T) {
	locks := &recordedLocks{}
	table := NewSessions(locks, defaultBytesMax)
	partition := broker.SharePartition{TopicID: 1}

	old := table.open(sessionKey{}, numberedConn{number: 1}, "a")
	table.keepLocks(old, partitionKey{}, partition)
	testkit.Must(t, table.update(old, nil, []partitionKey{{}}))
	table.open(sessionKey{}, numberedConn{number: 2}, "a")

	if table.keepLocks(old, partitionKey{}, partition) {
		t.Error("keepLocks(replaced session) = true, want false")
	}
	if want := []string{"owner 1, counts true", "owner 1, counts false"}; !slices.Equal(locks.releases, want) {
		t.Errorf("releases = %q, want %q", locks.releases, want)
	}

	table.CloseConn(numberedConn{number: 1}, share.Broken)
	_, err := table.resume(sessionKey{}, 1)
	testkit.Must(t, err)
}
