package broker

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

const (
	testTopic          = "events"
	testTerm           = 7
	testRecordBytesMax = 100
)

// fakeBackend is node 1 of three nodes that share one partition. It runs no actors and no Raft: a
// test sets the replica's status, fills its store, and replies to its proposals.
type fakeBackend struct {
	request.Backend
	table   *dispatch.Table
	kv      *store.MemKV
	machine *partition.StateMachine

	diskErr        error  // the result of RoomFor
	readIndexErr   error  // the result of every ReadIndex
	beforeWaitEnds func() // may be nil

	proposals chan *actors.Propose
	waiters   chan *actors.WaitReadableRequest // reads that wait for an offset that is not stored
	others    chan any
}

func (*fakeBackend) Node() raftcore.NodeID                   { return 1 }
func (*fakeBackend) Version() raftcore.Version               { return raftcore.LatestSupportedVersion }
func (*fakeBackend) Liveness() *dispatch.Liveness            { return nil }
func (*fakeBackend) LogPace() int64                          { return 0 }
func (b *fakeBackend) Table() *dispatch.Table                { return b.table }
func (b *fakeBackend) View() (store.View, error)             { return b.kv.View() }
func (b *fakeBackend) RoomFor(*dispatch.ReplicaHandle) error { return b.diskErr }

func (b *fakeBackend) Dispatch(items ...dispatch.Routed) {
	logStart, highWatermark := b.machine.Bounds()
	for _, item := range items {
		switch m := item.Msg.(type) {
		case *actors.Propose:
			b.proposals <- m
		case *actors.ReadEndOffset:
			m.Reply.OnEndOffset(logStart, highWatermark, testTerm, b.readIndexErr)
		case *actors.WaitReadableRequest:
			if b.beforeWaitEnds != nil {
				b.beforeWaitEnds()
			}
			if m.Offset == actors.AllAppliedRecords || m.Offset < highWatermark {
				m.Reply <- nil
			} else {
				b.waiters <- m
			}
		default:
			b.others <- m
		}
	}
}

type remoteCall struct {
	node   raftcore.NodeID
	origin request.Origin
	req    proto.Message
}

// fakeRemote records the requests to other nodes.
type fakeRemote struct {
	calls       []remoteCall
	response    proto.Message // if nil, the connection is lost after the request is sent
	unreachable []raftcore.NodeID
}

func (r *fakeRemote) Call(
	_ context.Context, n raftcore.NodeID, o request.Origin, onLoss reason.Reason, req proto.Message, resp any,
) error {
	r.calls = append(r.calls, remoteCall{n, o, req})
	if r.response == nil {
		return reason.Errorf(onLoss, "the connection was lost")
	}

	proto.Merge(resp.(proto.Message), r.response)
	return nil
}

func (r *fakeRemote) LastConnectFailed(n raftcore.NodeID) bool {
	return slices.Contains(r.unreachable, n)
}

// fixture is a broker on a fakeBackend. At first, it leads the partition, which is empty.
type fixture struct {
	*fakeBackend
	t       *testing.T
	broker  *Broker
	stop    func()
	remote  fakeRemote
	topicID uint64
	log     *store.Log

	replica, metadataReplica *dispatch.ReplicaHandle
}

// withFixture runs test on the fake clock. It fills in the dependencies and size limits of cfg.
func withFixture(t *testing.T, cfg request.Config, test func(*testing.T, *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, fakeBackend: &fakeBackend{
			kv:        store.NewMem(),
			proposals: make(chan *actors.Propose, 16),
			waiters:   make(chan *actors.WaitReadableRequest, 16),
			others:    make(chan any, 16),
		}}
		f.createTopic()

		cfg.Backend = f.fakeBackend
		cfg.RemoteCaller = &f.remote
		cfg.Counters = new(dispatch.Counters)
		cfg.Authorizer = new(access.Authorizer)
		cfg.Quotas = access.NewQuotas(metadata.EmptyState, time.Now, new(access.QuotaCounters))
		cfg.RecordBytesMax = testRecordBytesMax
		cfg.BatchBytesMax = 10 * testRecordBytesMax
		cfg.ElectionTimeout = testElectionTimeout

		f.broker = New(cfg)
		f.stop = sync.OnceFunc(f.broker.Close)
		defer f.stop()

		test(t, f)
	})
}

func (f *fixture) createTopic() {
	view, err := f.kv.View()
	must(f.t, err)
	defer func() { must(f.t, view.Close()) }()

	meta, err := metadata.Open(view, []byte("m"))
	must(f.t, err)
	apply := func(c *metav1.Command) {
		payload, err := proto.Marshal(c)
		must(f.t, err)

		entry := &raftcore.Entry{Version: raftcore.Version11, Payloads: [][]byte{payload}}
		o := meta.Apply(raftcore.Position{}, entry, new(store.Batch))[0]
		if o.Verdict != raftcore.Accepted {
			f.t.Fatalf("Apply(%v) = %+v, want Accepted", c, o)
		}
	}

	for id := uint64(1); id <= 3; id++ {
		name := fmt.Sprint("node", id)
		node := &metav1.Node{NodeId: id, StoreId: name, StartNumber: 1, ClientAddr: name, PeerAddr: name}
		node.SupportedVersion = uint32(raftcore.Version11)
		apply(&metav1.Command{Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{Node: node}}})
	}

	raise := &metav1.RaiseVersion{Version: uint32(raftcore.Version11)}
	apply(&metav1.Command{Command: &metav1.Command_RaiseVersion{RaiseVersion: raise}})

	create := &metav1.CreateTopic{Name: testTopic, Partitions: 1, Replicas: 3, RequestId: []byte("0123456789abcdef")}
	apply(&metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: create}})

	topic := slices.Collect(meta.State().Topics())[0]
	g := raftcore.GroupID(topic.GetPartitions()[0].GetGroupId())
	f.topicID = topic.GetTopicId()
	f.replica = newLeaderReplica(g)
	f.metadataReplica = newLeaderReplica(raftcore.MetadataGroup)
	f.table = dispatch.NewTable(meta.State(), f.metadataReplica, f.replica)

	var b store.Batch
	store.PutBirth(&b, store.Birth{Group: g, Replica: 1, Members: map[raftcore.ReplicaID]raftcore.NodeID{1: 1}})
	must(f.t, f.kv.Commit(&b, true))

	f.log, err = store.OpenLog(f.kv, g, 0)
	must(f.t, err)
	f.machine, err = partition.Open(view, store.StateMachineKeyPrefix(g, f.log.KeyGeneration()), partition.Limits{})
	must(f.t, err)
}

// newLeaderReplica returns a replica whose status a test may change in place, as long as the
// broker's goroutines are blocked.
func newLeaderReplica(g raftcore.GroupID) *dispatch.ReplicaHandle {
	h := &dispatch.ReplicaHandle{Group: g, Replica: 1, Status: new(actors.PublishedStatus)}
	h.Status.Fail(g, 1, 1, "") // publishes a status, which has no failure because the reason is empty

	st := h.Status.Load()
	st.Leader = 1
	st.Term = testTerm
	st.AppliedTerm = testTerm
	st.Voters = []raftcore.NodeID{1, 2, 3}
	return h
}

func (f *fixture) setLeader(n raftcore.NodeID) { f.replica.Status.Load().Leader = n }
func (f *fixture) failReplica()                { f.replica.Status.Fail(f.replica.Group, 1, 1, "disk error") }
func (f *fixture) removeReplica()              { f.table = dispatch.NewTable(f.table.Meta, f.metadataReplica) }

// storeRecords commits one batch for each value.
func (f *fixture) storeRecords(values ...string) {
	for _, v := range values {
		f.storeBatch(f.batch(v))
	}
}

func (f *fixture) storeBatch(batch []byte) { must(f.t, f.kv.Commit(f.applyBatch(batch), true)) }

// applyBatch returns the writes that store a batch.
func (f *fixture) applyBatch(batch []byte) *store.Batch {
	last, err := f.log.LastIndex()
	must(f.t, err)

	at := raftcore.Position{Index: raftcore.Index(last + 1), Term: testTerm}
	e := &raftcore.Entry{Version: raftcore.Version11, Time: time.Now().UnixMilli(), Payloads: [][]byte{batch}}
	msg, err := raftcore.FromEnvelope(&raftv1.Envelope{
		Type:    raftv1.MessageType_MESSAGE_TYPE_APPEND,
		Index:   last,
		Entries: []*raftv1.LogEntry{{Index: last + 1, Term: testTerm, Data: e.AppendTo(nil)}},
	})
	must(f.t, err)

	var b store.Batch
	f.log.Append(&b, msg)
	if o := f.machine.Apply(at, e, &b)[0]; o.Verdict != raftcore.Accepted {
		f.t.Fatalf("Apply(batch) = %+v, want Accepted", o)
	}
	return &b
}

func (f *fixture) batch(values ...string) []byte {
	var records []recordbatch.Record
	for _, v := range values {
		records = append(records, recordbatch.Record{Value: []byte(v), TimestampMillis: time.Now().UnixMilli()})
	}

	batch, err := recordbatch.Encode(nil, recordbatch.None, records)
	must(f.t, err)
	return batch
}

func (f *fixture) item(values ...string) *multiraftv1.AppendItem {
	return &multiraftv1.AppendItem{
		TopicId: f.topicID,
		Content: &multiraftv1.AppendItem_Batch{Batch: f.batch(values...)},
	}
}

func (f *fixture) led() *LeaderPartition {
	l, err := f.broker.NewLocal(1<<20).LeaderPartition(testTopic, 0)
	must(f.t, err)
	return l
}

// appendOnce returns the receipt or the error that a gRPC client would receive.
func (f *fixture) appendOnce(it *multiraftv1.AppendItem) (*multiraftv1.Receipt, error) {
	resp, err := f.broker.Appender.AppendOnce(f.t.Context(), &multiraftv1.AppendOnceRequest{Item: it})
	return resp.GetReceipt(), err
}

// reply completes the oldest pending proposal.
func (f *fixture) reply(res actors.ProposeResult) {
	f.t.Helper()
	receive(f.t, f.proposals).Reply.OnProposalResult(res)
}

// receive waits until the broker is blocked, and returns the oldest message in one of the backend's
// queues.
func receive[T any](t *testing.T, queue chan T) T {
	t.Helper()
	synctest.Wait()
	if len(queue) == 0 {
		t.Fatalf("the backend's %T is empty, want a message", queue)
	}
	return <-queue
}

func (f *fixture) wantInFlight(want int64) {
	f.t.Helper()
	if n, size := f.broker.Admission.InFlight(); n != want || (size == 0) != (want == 0) {
		f.t.Fatalf("InFlight() = %d appends of %d bytes, want %d appends", n, size, want)
	}
}

func (f *fixture) wantProposals(want int) {
	f.t.Helper()
	synctest.Wait()
	if got := len(f.proposals); got != want {
		f.t.Fatalf("the replica has %d pending proposals, want %d", got, want)
	}
}

// start runs call(arg) until it blocks. The returned function waits for its result.
func start[A, T any](call func(A) (T, error), arg A) func() (T, error) {
	var v T
	var err error
	var done sync.WaitGroup
	done.Go(func() { v, err = call(arg) })
	synctest.Wait()

	return func() (T, error) {
		done.Wait()
		return v, err
	}
}

func committed(v raftcore.Verdict) actors.ProposeResult {
	return actors.ProposeResult{
		EntryPosition: raftcore.Position{Index: 9, Term: testTerm},
		Outcome:       raftcore.Outcome{Verdict: v, Offset: 40, Count: 1},
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
