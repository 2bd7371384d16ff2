package transactional

import (
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// This file starts and stops the instances (processes) of a simulated transactional application.

// instance is one process of a simulated transactional application (a pipeline). It becomes a
// zombie once a newer instance has started.
type instance struct {
	*client
	workload        *Workload
	model           *Model
	pipeline        *pipeline
	number          int
	transactionalID string
	timeout         time.Duration
	step            string // the current step, for failure messages

	member          *membership
	producer        transaction.Producer
	nextSequence    map[raftcore.GroupID]int32
	nextInputOffset int64
}

// membership identifies a consumer within its consumer group. Its generation is -1 if the consumer
// has not joined.
type membership struct {
	memberID, instanceID string
	generation           int32
	// True once a newer consumer has taken this consumer's place in the group.
	isReplaced bool
}

func (in *instance) String() string {
	return fmt.Sprintf("instance %d of %s (version 2: %v, producer %v)", in.number, in.pipeline.name, in.usesTransactionsV2, in.producer)
}

func (w *Workload) startInstance(p *pipeline) {
	in := &instance{
		client: w.newClient(w.chance(500)), workload: w, model: w.model, pipeline: p, number: len(p.instances), transactionalID: p.name,
		timeout: time.Second + w.randomDuration(2*time.Second), member: &membership{generation: -1}, producer: transaction.NoProducer,
	}
	if p.instances = append(p.instances, in); !p.fencesByMembership {
		in.initProducer()
		return
	}
	in.transactionalID = fmt.Sprint(p.name, "-", in.number)
	in.joinGroup()
}

func (in *instance) setStep(step string) {
	in.step = step
	in.Logf("%v: %s", in, step)
}

func (in *instance) isZombie() bool { return in != in.pipeline.newestInstance() }

// exit ends the instance's simulated process. A new instance starts in its place, unless a newer
// one has already replaced it.
func (in *instance) exit() {
	in.setStep("exit")
	in.hasExited = true
	in.afterBackoff(func() {
		if !in.isZombie() && !in.pipeline.isFinished {
			in.workload.startInstance(in.pipeline)
		}
	})
}

func (in *instance) exitAsFenced() {
	if in.isZombie() {
		in.Count(ZombieFenced)
	}
	in.exit()
}

// exitIfUnneeded stops the instance if its pipeline has finished, or if it is a zombie and the
// faults have ended. It reports whether the instance has exited.
func (in *instance) exitIfUnneeded() bool {
	if in.pipeline.isFinished || in.isZombie() && !in.InjectsFaults() {
		in.exit()
	}
	return in.hasExited
}

// maybeReplace sometimes starts a new instance of the client application while this instance still
// runs. It imitates a supervisor that wrongly considers this instance dead. perMille is the chance,
// out of 1,000.
func (in *instance) maybeReplace(perMille int) {
	if in.InjectsFaults() && !in.isZombie() && in.chance(perMille) {
		in.workload.startInstance(in.pipeline)
	}
}

// runStepWithFaults calls next, the next step of a transaction, but sometimes injects a fault
// first. The simulated client may crash, be replaced by a new instance, or stall for about the
// transaction timeout.
func (in *instance) runStepWithFaults(next func()) {
	in.maybeReplace(10)
	switch perMille := in.rnd.IntN(1000); {
	case !in.InjectsFaults() || perMille >= 35:
		next()
	case perMille < 5:
		in.exit()
	default:
		in.setStep("stall")
		in.maybeReplace(300)
		in.After(in.timeout/2+in.randomDuration(in.timeout), next)
	}
}

func (in *instance) joinGroup() {
	if in.exitIfUnneeded() {
		return
	}
	in.setStep("join the group")
	p, earlier := in.pipeline, slices.Clone(in.pipeline.memberships)
	call(in.client, in.CoordinatorOf(p.name), func(_ transaction.Connection, reply func(coordinator.JoinResponse, error)) any {
		in.workload.lastMemberID++
		return &actors.ConsumerGroupRequest{Request: &coordinator.JoinRequest{
			Group: p.name, InstanceID: instanceID, GeneratedMemberID: fmt.Sprint("member-", in.workload.lastMemberID), ProtocolType: "consumer",
			SessionTimeoutMillis: coordinator.SessionTimeoutMillisMax, RebalanceTimeoutMillis: 1000, Protocols: []*coordinatorv1.Protocol{{Name: "range"}}, Reply: reply,
		}}
	}, func(joined coordinator.JoinResponse, err error) {
		if err != nil {
			in.afterBackoff(in.joinGroup)
			return
		}
		in.syncGroup(&membership{memberID: joined.MemberID, instanceID: instanceID, generation: joined.Generation}, earlier)
	})
}

// syncGroup sends the SyncGroup request with which member m finishes joining its consumer group.
// earlier lists the group's previous members. On success, syncGroup marks them as replaced.
func (in *instance) syncGroup(m *membership, earlier []*membership) {
	p := in.pipeline
	callWithRetries(in.client, in.CoordinatorOf(p.name), func(_ transaction.Connection, reply func(coordinator.SyncResponse, error)) any {
		return &actors.ConsumerGroupRequest{Request: &coordinator.SyncRequest{
			Group: p.name, Generation: m.generation, MemberID: m.memberID, InstanceID: instanceID, Assignments: map[string][]byte{m.memberID: {0}}, Reply: reply,
		}}
	}, func(_ coordinator.SyncResponse, err error) {
		if err != nil {
			in.afterBackoff(in.joinGroup)
			return
		}
		for _, replaced := range earlier {
			replaced.isReplaced = true
		}
		in.member, p.memberships = m, append(p.memberships, m)
		in.initProducer()
	})
}

// initProducer requests a new producer epoch from the coordinator (InitProducerId). That request
// also aborts any open transaction of the transactional ID.
func (in *instance) initProducer() {
	in.setStep("init the producer")
	r := transaction.InitRequest{ID: in.transactionalID, TimeoutMillis: int32(in.timeout.Milliseconds()), Producer: in.producer}
	in.model.coordinatorView(in.transactionalID).operatorMayAbort = in.pipeline.operatorMayAbort
	callWithRetries(in.client, in.CoordinatorOf(in.transactionalID), func(conn transaction.Connection, reply func(transaction.Producer, error)) any {
		attempt := r
		attempt.SpareProducerID, attempt.Connection, attempt.Reply = in.workload.newProducerID(), conn, reply
		return &actors.TransactionRequest{Request: &attempt}
	}, func(next transaction.Producer, err error) {
		if err != nil {
			in.model.checkRejection(in, err)
			in.exitAsFenced()
			return
		}
		in.setProducer(next)
		in.resumeFromCommittedOffset()
	})
}

func (in *instance) setProducer(next transaction.Producer) {
	if next == in.producer {
		return
	}
	if in.producer != transaction.NoProducer && next.ID != in.producer.ID {
		in.Count(ProducerIDReplaced)
	}
	in.producer, in.nextSequence = next, map[raftcore.GroupID]int32{}
}

// resumeFromCommittedOffset fetches the pipeline's committed offset, and resumes processing the
// input from there.
func (in *instance) resumeFromCommittedOffset() {
	in.setStep("fetch the offset")
	in.workload.fetchOffset(in.client, in.pipeline, func(offset int64) {
		in.nextInputOffset = offset
		in.beginTransaction()
	})
}
