package tiering

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const (
	hourMillis = 3600 * 1000
	dayMillis  = 24 * hourMillis
	topicID    = 1
)

var (
	errInjected = errors.New("injected failure")
	recordsName = PartitionPrefix(topicID, 0) + ObjectName{From: 0, To: 1}.String()
)

// sharedBucket is the bucket, and the clock, of a cluster and its clones.
type sharedBucket struct {
	t         *testing.T
	rnd       *rand.Rand
	nowMillis int64
	objects   map[string][]byte
	clusters  []*testCluster
	hasFaults bool
}

// request sometimes lets another cluster run first, and fails before or after it takes effect.
func (b *sharedBucket) request(apply func()) error {
	if b.hasFaults && b.rnd.IntN(4) == 0 {
		b.clusters[b.rnd.IntN(len(b.clusters))].maintain()
	}

	fails := b.hasFaults && b.rnd.IntN(10) == 0
	if !fails || b.rnd.IntN(2) == 0 {
		apply()
	}
	if fails {
		return errInjected
	}
	return nil
}

func (b *sharedBucket) Put(name string, data []byte) error {
	return b.request(func() { b.objects[name] = slices.Clone(data) })
}

func (b *sharedBucket) Delete(name string) error {
	return b.request(func() { delete(b.objects, name) })
}

func (b *sharedBucket) GetRange(name string, offset, length int64) (data []byte, err error) {
	if err := b.request(func() { data = b.objects[name] }); err != nil {
		return nil, err
	}
	if data == nil {
		return nil, ErrObjectMissing
	}
	return data[offset : offset+length], nil
}

func (b *sharedBucket) List(prefix string, each func(string) error) error {
	var names []string
	err := b.request(func() { names = slices.Sorted(maps.Keys(b.objects)) })
	for _, name := range names {
		if err == nil && strings.HasPrefix(name, prefix) {
			err = each(name)
		}
	}
	return err
}

// runFor lets the clusters maintain the bucket, in random order.
func (b *sharedBucket) runFor(millis int64) {
	for end := b.nowMillis + millis; b.nowMillis < end; b.nowMillis += b.rnd.Int64N(hourMillis / 4) {
		b.clusters[b.rnd.IntN(len(b.clusters))].maintain()
	}
}

// testCluster is a cluster of one node.
type testCluster struct {
	Storage
	bucket        *sharedBucket
	machine       *metadata.StateMachine
	log           []*metav1.Command
	isMaintaining bool
}

// startCluster starts a cluster that has applied the given commands.
func (b *sharedBucket) startCluster(log []*metav1.Command) *testCluster {
	machine, err := metadata.Open(store.NewMem().SyncedView(), nil)
	if err != nil {
		b.t.Fatalf("Open() failed: %v", err)
	}

	c := &testCluster{bucket: b, machine: machine, Storage: Storage{
		Bucket: b, Random: b.rnd.Uint64, Location: "test", Node: 1, Metadata: machine.State,
		SweepAfterMillis: dayMillis,
	}}
	for _, command := range log {
		c.apply(command)
	}

	b.clusters = append(b.clusters, c)
	return c
}

func (c *testCluster) apply(command *metav1.Command) {
	payload, err := proto.Marshal(command)
	if err != nil {
		c.bucket.t.Fatalf("Marshal(%v) failed: %v", command, err)
	}

	c.log = append(c.log, command)
	at := raftcore.Position{Index: raftcore.Index(len(c.log) + 1), Term: 1}
	entry := &raftcore.Entry{Version: raftcore.Version10, Payloads: [][]byte{payload}}
	if got := c.machine.Apply(at, entry, new(store.Batch))[0]; got.Verdict != raftcore.Accepted {
		c.bucket.t.Fatalf("Apply(%v) = %+v, want it accepted", command, got)
	}
}

// maintain takes one step. With faults, its command is sometimes lost.
func (c *testCluster) maintain() {
	if c.isMaintaining {
		return
	}

	c.isMaintaining = true
	command, err := c.Maintain(c.bucket.nowMillis)
	c.isMaintaining = false

	if err != nil && !errors.Is(err, errInjected) && !errors.Is(err, ErrConflict) {
		c.bucket.t.Fatalf("Maintain() failed: %v", err)
	}
	if command != nil && (!c.bucket.hasFaults || c.bucket.rnd.IntN(10) > 0) {
		c.apply(command)
	}
}

func (c *testCluster) purgeTopic() {
	c.apply(&metav1.Command{Command: &metav1.Command_DeleteTopic{DeleteTopic: &metav1.DeleteTopic{TopicId: topicID}}})
}

// newClaimedBucket returns a bucket with one object of a cluster's tiered topic.
func newClaimedBucket(t *testing.T, seed uint64) (*sharedBucket, *testCluster) {
	b := &sharedBucket{
		t: t, rnd: rand.New(rand.NewPCG(seed, 0)), nowMillis: 1000 * dayMillis,
		objects: map[string][]byte{recordsName: {1}},
	}

	node := &metav1.Node{NodeId: 1, StoreId: "s", StartNumber: 1, RemoteStorage: "test"}
	topic := &metav1.CreateTopic{
		Name: "t", Partitions: 1, Replicas: 1, RequestId: make([]byte, metadata.RequestIDBytes),
		Config: &metav1.TopicConfig{
			Settings: []*metav1.TopicSetting{{Name: topicsetting.RemoteStorageEnable, Value: new("true")}},
		},
	}
	c := b.startCluster([]*metav1.Command{
		{Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{Node: node}}},
		{Command: &metav1.Command_CreateTopic{CreateTopic: topic}},
	})

	b.runFor(3 * hourMillis)
	if err := c.CheckDelete(); err != nil {
		t.Fatalf("seed %d: CheckDelete() without a clone = %v, want nil", seed, err)
	}
	return b, c
}

// A clone purges a topic that the original still has. Neither may delete until an operator claims the
// bucket.
func TestCloneDeletesNothing(t *testing.T) {
	for seed := range uint64(200) {
		b, original := newClaimedBucket(t, seed)
		b.hasFaults = true
		b.runFor(b.rnd.Int64N(2 * hourMillis))

		copied := slices.Clone(original.log)
		b.runFor(b.rnd.Int64N(2) * b.rnd.Int64N(3*hourMillis)) // the clone may start from an old copy
		clone := b.startCluster(copied)
		clone.purgeTopic()
		b.runFor(3 * dayMillis)

		b.hasFaults = false
		if b.objects[recordsName] == nil {
			t.Fatalf("seed %d: the clone has deleted the original's object", seed)
		}
		for i, c := range b.clusters {
			if err := c.CheckDelete(); !errors.Is(err, ErrConflict) {
				t.Fatalf("seed %d: CheckDelete() of cluster %d = %v, want ErrConflict", seed, i, err)
			}
		}

		b.clusters = b.clusters[:1]
		original.apply(original.ClaimCommand(original.Metadata().RemoteStorage(), b.nowMillis))
		original.purgeTopic()
		b.runFor(2 * dayMillis)
		if b.objects[recordsName] != nil {
			t.Fatalf("seed %d: the object of a purged topic remains after a claim", seed)
		}
	}
}

func TestTokenFromFutureIsReplaced(t *testing.T) {
	b, c := newClaimedBucket(t, 1)
	b.nowMillis -= 365 * dayMillis
	before := string(b.objects[ownerObject])

	b.runFor(3 * hourMillis)
	if got := string(b.objects[ownerObject]); got == before {
		t.Errorf("the token is still %q with the claim %v, want a new one", got, c.Metadata().RemoteStorage())
	}
}
