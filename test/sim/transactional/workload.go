package transactional

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

const (
	inputTopicID    = 1 << 60 // larger than any real topic ID
	firstProducerID = 1 << 41 // larger than any ID that the metadata group allocates
	// groupInstanceID is the group.instance.id of all consumers, so that each new consumer fences
	// its predecessor.
	groupInstanceID = "instance"
)

// Workload runs the transactional applications (pipelines), a non-transactional producer, and
// sometimes an operator who aborts transactions.
type Workload struct {
	*network
	model          *Model
	pipelines      []*transactionalPipeline
	lastProducerID int64
	lastMemberID   int
}

// transactionalPipeline is a simulated consume-transform-produce application. It reads one input
// partition, and has its own consumer group.
type transactionalPipeline struct {
	name string // the consumer group, and the prefix of the transactional IDs
	// usesConsumerGroupFencing gives each instance of the application its own transactional ID.
	// Zombie instances are then fenced only by consumer group membership (KIP-447). If it is false,
	// all instances share one transactional ID and do not join the consumer group.
	usesConsumerGroupFencing bool
	operatorMayAbort         bool // a simulated operator force-aborts the transactions
	instances                []*appInstance
	consumerGroupMembers     []*consumerGroupMember
	transactions             []*clientTransaction
	// isFinished is true once the application has committed a transaction that began after fault
	// injection stopped.
	isFinished bool
}

func (p *transactionalPipeline) newestInstance() *appInstance { return p.instances[len(p.instances)-1] }

// StartWorkload starts transactional clients that write to the model's partitions. After the faults
// end, each client application (a pipeline) commits one more transaction and stops.
func StartWorkload(m *Model, rnd *rand.Rand) *Workload {
	n := &network{
		Cluster:                m.cluster,
		rnd:                    rnd,
		faultsPerMille:         5 + rnd.IntN(50),
		lastConnectionIDByNode: map[Node]uint64{},
	}

	w := &Workload{network: n, model: m, lastProducerID: firstProducerID}
	for i := range 2 + rnd.IntN(3) {
		p := &transactionalPipeline{
			name:                     fmt.Sprint("pipeline-", i),
			usesConsumerGroupFencing: rnd.IntN(3) == 0,
			operatorMayAbort:         rnd.IntN(5) == 0,
		}

		w.pipelines = append(w.pipelines, p)
		w.startInstance(p)
		if p.operatorMayAbort {
			w.operatorAbortLoop(w.newClient(true), p)
		}
	}

	w.nonTransactionalProduceLoop(w.newClient(false))
	return w
}

func (w *Workload) newProducerID() *int64 {
	w.lastProducerID++
	return new(w.lastProducerID)
}

// operatorAbortLoop acts as an operator who force-aborts the open transaction of pipeline p at
// random intervals, until the faults stop.
func (w *Workload) operatorAbortLoop(c *client, p *transactionalPipeline) {
	w.After(w.randomDuration(4*time.Second), func() {
		if id := p.newestInstance().transactionalID; w.InjectsFaults() {
			callGroupLeader(c, w.CoordinatorOf(id), func(_ transaction.Connection, reply func(struct{}, error)) any {
				return &actors.TransactionRequest{
					Request: &transaction.AbortRequest{
						ID:       id,
						Producer: transaction.NoProducer,
						Reply:    errorOnlyReply(reply),
					},
				}
			}, func(struct{}, error) { w.operatorAbortLoop(c, p) })
		}
	})
}

// nonTransactionalProduceLoop appends non-transactional records, so that they interleave with
// transactional records. It never retries.
func (w *Workload) nonTransactionalProduceLoop(c *client) {
	w.After(w.randomDuration(500*time.Millisecond), func() {
		if !w.InjectsFaults() {
			return
		}
		p := w.randomPartition()
		payload := w.encodeBatch(recordbatch.None, []*record{w.model.newRecord(nil, p, w.randomKey())})
		callGroupLeader(c, p.group, func(_ transaction.Connection, reply func(raftcore.Verdict, error)) any {
			return &actors.Propose{
				Command: partition.NewAppend(payload, partition.AppendOptions{}),
				Reply:   proposeReply(reply),
			}
		}, func(raftcore.Verdict, error) { w.nonTransactionalProduceLoop(c) })
	})
}

// randomPartition returns a partition that is not being deleted permanently.
func (w *Workload) randomPartition() *Partition {
	for {
		if p := w.model.partitions[w.rnd.IntN(len(w.model.partitions))]; !p.IsDeleted {
			return p
		}
	}
}

func (w *Workload) randomKey() byte { return 'a' + byte(w.rnd.IntN(8)) }

func (w *Workload) encodeBatch(p recordbatch.Producer, records []*record) []byte {
	var encoded []recordbatch.Record
	for _, r := range records {
		encoded = append(encoded, r.encode())
	}

	payload, err := recordbatch.Encode(nil, p, encoded)
	if err != nil {
		panic("mrsim: cannot encode a batch: " + err.Error())
	}

	recordbatch.SetTransactional(payload, p != recordbatch.None)
	return payload
}

// proposeReply receives the result of proposing a batch: whether the partition accepted or rejected
// it, or an error.
type proposeReply func(raftcore.Verdict, error)

// OnProposalResult implements actors.ProposeReply.
func (f proposeReply) OnProposalResult(res actors.ProposeResult) {
	if rejection, ok := res.Outcome.Value.(error); ok && res.Err == nil {
		res.Err = rejection
	}
	f(res.Outcome.Verdict, res.Err)
}

// fetchCommittedOffset fetches and checks the committed offset of the pipeline's consumer group. It
// retries while an open transaction has a pending offset commit.
func (w *Workload) fetchCommittedOffset(c *client, p *transactionalPipeline, done func(offset int64)) {
	atLeast := p.committedInputOffset()
	callWithRetries(c, w.CoordinatorOf(p.name),
		func(_ transaction.Connection, reply func([]*coordinatorv1.Committed, error)) any {
			return &actors.ConsumerGroupRequest{
				Request: &coordinator.OffsetFetchRequest{Group: p.name, RequireStable: true, Reply: reply},
			}
		}, func(offsets []*coordinatorv1.Committed, err error) {
			var fetched *coordinatorv1.Committed
			if len(offsets) > 0 {
				fetched = offsets[0]
				w.model.recordResult(w.model.transactionByName[fetched.GetMetadata()], committed, "a fetched offset")
			}

			if err != nil || fetched.GetOffset() < atLeast {
				w.Failf("a committed transaction's offset is missing",
					"%s: fetched offset %d, error %v, but the inputs before %d are committed",
					p.name, fetched.GetOffset(), err, atLeast)
			}
			done(fetched.GetOffset())
		})
}

// DescribeRunningClient describes a transactional client that has not finished its work, or returns
// "" if all have finished.
func (w *Workload) DescribeRunningClient() string {
	for _, p := range w.pipelines {
		if i := slices.IndexFunc(p.instances, func(in *appInstance) bool { return !in.hasExited }); i >= 0 {
			return fmt.Sprintf("%v is still at the step %q", p.instances[i], p.instances[i].currentStepName)
		}
		if !p.isFinished {
			return p.name + " has not committed since the faults ended"
		}
	}
	return ""
}

// DescribeUnansweredRequest describes a request that a running node has not answered, or returns "".
func (w *Workload) DescribeUnansweredRequest() string {
	if r := w.oldestPendingRequest(); r != nil {
		return fmt.Sprintf("a request to group %d on %v has no response", r.group, r.node)
	}
	return ""
}

// CheckOutputsAndLeaveGroups starts two asynchronous steps for each client application. The first
// checks that each consumed input record has exactly one output record. The second removes the
// application's consumer from its consumer group.
//
// All transactions must have ended before the call. The returned function reports whether both
// steps have finished for all applications.
func (w *Workload) CheckOutputsAndLeaveGroups() (isDone func() bool) {
	left := len(w.pipelines)
	for _, p := range w.pipelines {
		c := w.newClient(false)
		w.fetchCommittedOffset(c, p, func(offset int64) {
			w.model.checkExactlyOnce(p, offset)
			callWithRetries(c, w.CoordinatorOf(p.name), func(_ transaction.Connection, reply func([]error, error)) any {
				return &actors.ConsumerGroupRequest{
					Request: &coordinator.LeaveRequest{
						Group:   p.name,
						Members: []coordinator.MemberIdentity{{InstanceID: groupInstanceID}},
						Reply:   reply,
					},
				}
			}, func([]error, error) { left-- }) // ignore errors: the member may never have joined
		})
	}
	return func() bool { return left == 0 }
}
