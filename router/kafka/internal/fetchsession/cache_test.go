package fetchsession

import (
	"errors"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

var (
	must      = testkit.Must
	testOwner = Owner{"User:ada", "host"}
	testTopic = TopicKey{ID: [16]byte{1}}
	startTime = time.Unix(1_700_000_000, 0)
)

// putPartitions returns a callback for Cache.Acquire that adds the partitions 0 to count-1 to the
// session.
func putPartitions(count int) func(*Session) {
	return func(s *Session) {
		s.PutPartitions(testTopic, count, func(i int) (int32, FetchPosition) { return int32(i), FetchPosition{} })
	}
}

func sessionBytes(partitions int) int {
	return bytesPerSession + bytesPerTopic + partitions*bytesPerPartition
}

// createSession sends a full (non-incremental) request that asks for a new session, and returns the
// session's ID.
func createSession(t *testing.T, c *Cache, owner Owner, partitions int, now time.Time) int32 {
	t.Helper()
	s, err := c.Acquire(Request{Owner: owner}, now, putPartitions(partitions))
	must(t, err)
	c.Release(s, now)
	return s.ID()
}

// sendRequest simulates one Fetch request: it acquires the request's session and releases it.
func sendRequest(c *Cache, r Request, now time.Time, update func(*Session)) error {
	s, err := c.Acquire(r, now, update)
	if err == nil {
		c.Release(s, now)
	}
	return err
}

func requireEmpty(t *testing.T, c *Cache) {
	t.Helper()
	if c.usedBytes != 0 || len(c.sessions)+len(c.bytesByHost)+c.idleSessions.Len() != 0 {
		t.Fatalf("the cache holds %d sessions and %d bytes, want it empty", len(c.sessions), c.usedBytes)
	}
}

func TestCacheValidatesRequests(t *testing.T) {
	c := NewCache(1 << 20)
	id := createSession(t, c, testOwner, 1, startTime)
	for i, step := range []struct {
		request Request
		want    error
	}{
		{Request{Owner: testOwner, ID: id + 1, Epoch: 1}, ErrNotFound},
		{Request{Owner: Owner{"User:bob", testOwner.Host}, ID: id, Epoch: 1}, ErrNotFound},
		{Request{Owner: Owner{testOwner.Principal, "other"}, ID: id, Epoch: 1}, ErrNotFound},
		// Another user cannot close the session.
		{Request{Owner: Owner{"User:bob", testOwner.Host}, ID: id, Epoch: epochNoSession}, nil},
		{Request{Owner: testOwner, ID: id, Epoch: 2}, ErrInvalidEpoch},
		{Request{Owner: testOwner, ID: id, Epoch: -2}, ErrInvalidEpoch},
		{Request{Owner: testOwner, ID: id, Epoch: 1, UsesTopicIDs: true}, ErrTopicIDMismatch},
		{Request{Owner: testOwner, ID: id, Epoch: 1}, nil},
		{Request{Owner: testOwner, ID: id, Epoch: 1}, ErrInvalidEpoch},
		{Request{Owner: testOwner, ID: id, Epoch: 2}, nil},
		{Request{Owner: testOwner, ID: id, Epoch: epochNoSession}, nil},
		{Request{Owner: testOwner, ID: id, Epoch: 3}, ErrNotFound},
	} {
		if err := sendRequest(c, step.request, startTime, putPartitions(0)); !errors.Is(err, step.want) {
			t.Errorf("step %d: Acquire(%+v) = %v, want %v", i, step.request, err, step.want)
		}
	}
	requireEmpty(t, c)
}

func TestCacheEpochWrapsToOne(t *testing.T) {
	c := NewCache(1 << 20)
	id := createSession(t, c, testOwner, 1, startTime)
	c.sessions[id].nextEpoch = math.MaxInt32
	for _, epoch := range []int32{math.MaxInt32, 1} {
		must(t, sendRequest(c, Request{Owner: testOwner, ID: id, Epoch: epoch}, startTime, putPartitions(0)))
	}
}

// A session must reject a second request while another request holds it. If the session is closed
// during a request, its memory must stay reserved until that request ends.
func TestCacheRejectsConcurrentSessionUse(t *testing.T) {
	c := NewCache(1 << 20)
	id := createSession(t, c, testOwner, 1, startTime)
	s, err := c.Acquire(Request{Owner: testOwner, ID: id, Epoch: 1}, startTime, putPartitions(0))
	must(t, err)
	if err := sendRequest(c, Request{Owner: testOwner, ID: id, Epoch: 2}, startTime,
		putPartitions(0)); !errors.Is(err, ErrInvalidEpoch) {
		t.Errorf("Acquire(session in use) = %v, want ErrInvalidEpoch", err)
	}

	must(t, sendRequest(c, Request{Owner: testOwner, ID: id, Epoch: epochNoSession}, startTime, putPartitions(0)))
	if c.usedBytes != sessionBytes(1) {
		t.Errorf("usedBytes after closing a session in use = %d, want %d", c.usedBytes, sessionBytes(1))
	}

	c.Release(s, startTime)
	requireEmpty(t, c)
}

func TestCacheLimitsMemory(t *testing.T) {
	c := NewCache(2 * sessionBytes(10))
	second := Owner{Host: "second"}
	third := Owner{Host: "third"}
	first := createSession(t, c, testOwner, 10, startTime)
	if first == 0 || createSession(t, c, testOwner, 1, startTime) != 0 {
		t.Fatalf("one host got less or more than half of the cache (first session ID %d), want exactly half", first)
	}

	later := startTime.Add(idleTimeBeforeEviction)
	kept := createSession(t, c, second, 10, later.Add(-1))
	if kept == 0 || createSession(t, c, third, 1, later.Add(-1)) != 0 {
		t.Fatalf("a second host got no session (ID %d) or a third got one, want the cache to fill up and keep "+
			"its recent sessions", kept)
	}
	if createSession(t, c, third, 1, later) == 0 || c.sessions[first] != nil || c.sessions[kept] == nil {
		t.Fatal("creating a session in a full cache failed or evicted the wrong one, " +
			"want only the least recently used evicted")
	}

	err := sendRequest(c, Request{Owner: second, ID: kept, Epoch: 1}, later, putPartitions(11))
	if !errors.Is(err, ErrNotFound) || c.sessions[kept] != nil {
		t.Fatalf("growing a session beyond the limit = %v, want ErrNotFound and the session removed", err)
	}

	must(t, sendRequest(c, Request{Epoch: epochNoSession}, later.Add(idleTimeMax), putPartitions(1)))
	requireEmpty(t, c)
}

func TestCacheClosesSessionWithoutPartitions(t *testing.T) {
	c := NewCache(1 << 20)
	s, err := c.Acquire(Request{Owner: testOwner, ID: createSession(t, c, testOwner, 2, startTime), Epoch: 1},
		startTime, func(s *Session) { s.RemovePartitions(testTopic, []int32{0, 1, 1, 7}) })
	must(t, err)

	if s.ID() != 0 || len(s.TakePartitionsToRead()) != 0 || s.estimatedBytes != bytesPerSession {
		t.Errorf(
			"after removing all partitions the session has ID %d and %d bytes, want ID 0, "+
				"%d bytes and nothing to read", s.ID(), s.estimatedBytes, bytesPerSession)
	}

	c.Release(s, startTime)
	requireEmpty(t, c)
}

// The cost of a Fetch must not depend on the number of idle partitions. In a session of 1,000
// partitions, a request must visit only the changed ones, and must allocate no more than in a
// session of 12.
func TestSessionSkipsIdlePartitions(t *testing.T) {
	var allocations []float64
	for _, count := range []int{12, 1000} {
		c := NewCache(1 << 20)
		s, err := c.Acquire(Request{}, startTime, putPartitions(count))
		must(t, err)
		all := s.TakePartitionsToRead()
		c.Release(s, startTime)

		r := Request{ID: s.ID()}
		want := []*Partition{all[3], all[7]}
		allocations = append(allocations, testing.AllocsPerRun(10, func() {
			all[7].ReplicaChanged(true)
			all[3].ReplicaChanged(false)
			all[7].ReplicaChanged(true)
			r.Epoch++
			must(t, sendRequest(c, r, startTime, func(s *Session) {
				if len(s.Changed()) != 1 || !slices.Equal(s.TakePartitionsToRead(), want) || len(s.Changed()) != 0 {
					t.Errorf("a session of %d partitions has the wrong pending changes, want partitions 3 and 7, "+
						"and one signal that taking them clears", count)
				}
			}))
		}))
	}

	if allocations[0] != allocations[1] {
		t.Errorf("allocations per request with 12 and 1000 partitions = %v, want them equal", allocations)
	}
}
