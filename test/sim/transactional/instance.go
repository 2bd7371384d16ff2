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

// appInstance is one process of a simulated transactional application (a pipeline). It becomes a
// zombie once a newer instance has started.
type appInstance struct {
	*client
	workload           *Workload
	model              *Model
	pipeline           *transactionalPipeline
	instanceNumber     int
	transactionalID    string
	transactionTimeout time.Duration
	currentStepName    string // the current step, for failure messages

	member          *consumerGroupMember
	producer        transaction.Producer
	nextSequence    map[raftcore.GroupID]int32
	nextInputOffset int64
}

// consumerGroupMember identifies a consumer within its consumer group. Its generation is -1 if the
// consumer has not joined.
type consumerGroupMember struct {
	memberID, instanceID string
	generation           int32
	// True once a newer consumer has taken this consumer's place in the group.
	isReplaced bool
}

func (in *appInstance) String() string {
	return fmt.Sprintf("instance %d of %s (version 2: %v, producer %v)",
		in.instanceNumber, in.pipeline.name, in.usesTransactionsV2, in.producer)
}

func (w *Workload) startInstance(p *transactionalPipeline) {
	in := &appInstance{
		client:             w.newClient(w.randomBoolPerMille(500)),
		workload:           w,
		model:              w.model,
		pipeline:           p,
		instanceNumber:     len(p.instances),
		transactionalID:    p.name,
		transactionTimeout: time.Second + w.randomDuration(2*time.Second),
		member:             &consumerGroupMember{generation: -1},
		producer:           transaction.NoProducer,
	}

	p.instances = append(p.instances, in)
	if !p.usesConsumerGroupFencing {
		in.initProducer()
		return
	}

	in.transactionalID = fmt.Sprint(p.name, "-", in.instanceNumber)
	in.joinGroup()
}

func (in *appInstance) setCurrentStepName(step string) {
	in.currentStepName = step
	in.Logf("%v: %s", in, step)
}

func (in *appInstance) isZombie() bool { return in != in.pipeline.newestInstance() }

// exit ends the instance's simulated process. A new instance starts in its place, unless a newer
// one has already replaced it.
func (in *appInstance) exit() {
	in.setCurrentStepName("exit")
	in.hasExited = true
	in.afterBackoff(func() {
		if !in.isZombie() && !in.pipeline.isFinished {
			in.workload.startInstance(in.pipeline)
		}
	})
}

func (in *appInstance) exitAsFenced() {
	if in.isZombie() {
		in.CountEvent(ZombieFenced)
	}
	in.exit()
}

// exitIfUnneeded stops the instance if its pipeline has finished, or if it is a zombie and the
// faults have ended. It reports whether the instance has exited.
func (in *appInstance) exitIfUnneeded() bool {
	if in.pipeline.isFinished || in.isZombie() && !in.InjectsFaults() {
		in.exit()
	}
	return in.hasExited
}

// maybeStartReplacement sometimes starts a new instance of the client application while this
// instance still runs. It imitates a supervisor that wrongly considers this instance dead. perMille
// is the chance, out of 1,000.
func (in *appInstance) maybeStartReplacement(perMille int) {
	if in.InjectsFaults() && !in.isZombie() && in.randomBoolPerMille(perMille) {
		in.workload.startInstance(in.pipeline)
	}
}

// runStepWithFaults calls next, the next step of a transaction, but sometimes injects a fault
// first. The simulated client may crash, be replaced by a new instance, or stall for about the
// transaction timeout.
func (in *appInstance) runStepWithFaults(next func()) {
	in.maybeStartReplacement(10)
	switch perMille := in.rnd.IntN(1000); {
	case !in.InjectsFaults() || perMille >= 35:
		next()
	case perMille < 5:
		in.exit()
	default:
		in.setCurrentStepName("stall")
		in.maybeStartReplacement(300)
		in.After(in.transactionTimeout/2+in.randomDuration(in.transactionTimeout), next)
	}
}

func (in *appInstance) joinGroup() {
	if in.exitIfUnneeded() {
		return
	}

	in.setCurrentStepName("join the group")
	p := in.pipeline
	earlier := slices.Clone(in.pipeline.consumerGroupMembers)
	callGroupLeader(in.client, in.CoordinatorOf(p.name),
		func(_ transaction.Connection, reply func(coordinator.JoinResponse, error)) any {
			in.workload.lastMemberID++
			return &actors.ConsumerGroupRequest{Request: &coordinator.JoinRequest{
				Group:                  p.name,
				InstanceID:             groupInstanceID,
				GeneratedMemberID:      fmt.Sprint("member-", in.workload.lastMemberID),
				ProtocolType:           "consumer",
				SessionTimeoutMillis:   coordinator.SessionTimeoutMillisMax,
				RebalanceTimeoutMillis: 1000,
				Protocols:              []*coordinatorv1.Protocol{{Name: "range"}},
				Reply:                  reply,
			}}
		}, func(joined coordinator.JoinResponse, err error) {
			if err != nil {
				in.afterBackoff(in.joinGroup)
				return
			}

			in.syncGroup(
				&consumerGroupMember{
					memberID:   joined.MemberID,
					instanceID: groupInstanceID,
					generation: joined.Generation,
				}, earlier)
		})
}

// syncGroup sends the SyncGroup request with which member m finishes joining its consumer group.
// earlier lists the group's previous members. On success, syncGroup marks them as replaced.
func (in *appInstance) syncGroup(m *consumerGroupMember, earlier []*consumerGroupMember) {
	p := in.pipeline
	callWithRetries(in.client, in.CoordinatorOf(p.name),
		func(_ transaction.Connection, reply func(coordinator.SyncResponse, error)) any {
			return &actors.ConsumerGroupRequest{Request: &coordinator.SyncRequest{
				Group:       p.name,
				Generation:  m.generation,
				MemberID:    m.memberID,
				InstanceID:  groupInstanceID,
				Assignments: map[string][]byte{m.memberID: {0}},
				Reply:       reply,
			}}
		}, func(_ coordinator.SyncResponse, err error) {
			if err != nil {
				in.afterBackoff(in.joinGroup)
				return
			}

			for _, replaced := range earlier {
				replaced.isReplaced = true
			}

			in.member = m
			p.consumerGroupMembers = append(p.consumerGroupMembers, m)
			in.initProducer()
		})
}

// initProducer requests a new producer epoch from the coordinator (InitProducerId). That request
// also aborts any open transaction of the transactional ID.
func (in *appInstance) initProducer() {
	in.setCurrentStepName("init the producer")
	r := transaction.InitRequest{
		ID:            in.transactionalID,
		TimeoutMillis: int32(in.transactionTimeout.Milliseconds()),
		Producer:      in.producer,
	}

	in.model.coordinatorView(in.transactionalID).operatorMayAbort = in.pipeline.operatorMayAbort
	callWithRetries(in.client, in.CoordinatorOf(in.transactionalID),
		func(conn transaction.Connection, reply func(transaction.Producer, error)) any {
			attempt := r
			attempt.SpareProducerID = in.workload.newProducerID()
			attempt.Connection = conn
			attempt.Reply = reply
			return &actors.TransactionRequest{Request: &attempt}
		}, func(next transaction.Producer, err error) {
			if err != nil {
				in.model.checkRejectionJustified(in, err)
				in.exitAsFenced()
				return
			}
			in.setProducer(next)
			in.resumeFromCommittedOffset()
		})
}

func (in *appInstance) setProducer(next transaction.Producer) {
	if next == in.producer {
		return
	}
	if in.producer != transaction.NoProducer && next.ID != in.producer.ID {
		in.CountEvent(ProducerIDReplaced)
	}
	in.producer = next
	in.nextSequence = map[raftcore.GroupID]int32{}
}

// resumeFromCommittedOffset fetches the pipeline's committed offset, and resumes processing the
// input from there.
func (in *appInstance) resumeFromCommittedOffset() {
	in.setCurrentStepName("fetch the offset")
	in.workload.fetchCommittedOffset(in.client, in.pipeline, func(offset int64) {
		in.nextInputOffset = offset
		in.beginTransaction()
	})
}
