package mirrored

import (
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

const (
	requestTimeout      = 600 * time.Millisecond
	networkDelay        = 2 * time.Millisecond
	lateRequestDelayMax = time.Second
	pauseMax            = 200 * time.Millisecond
)

var (
	errNoResponse = errors.New("no response")
	errRejected   = errors.New("the topic's state does not allow the append")
)

// client is a simulated client process. Its requests can still arrive after it has exited.
type client struct {
	*Workload
	hasExited bool
}

func (c *client) after(d time.Duration, f func()) {
	c.After(d, func() {
		if !c.hasExited {
			f()
		}
	})
}

func (c *client) afterPause(f func()) { c.after(c.randomDuration(pauseMax), f) }

// request runs on the node that receives it.
type request[T any] func(n Node, reply func(T, error))

// call sends a request to the leader of Raft group g. It calls done once, unless the client has
// exited. Requests arrive in order, except those that a fault loses or delays.
func call[T any](c *client, g raftcore.GroupID, serve request[T], done func(T, error)) {
	isDone := false
	finishAfter := func(d time.Duration, value T, err error) {
		c.after(d, func() {
			if !isDone {
				isDone = true
				done(value, err)
			}
		})
	}

	n := c.Leader(g)
	if n == nil || c.shouldInjectFault() { // the request is lost
		finishAfter(c.randomDuration(pauseMax), *new(T), errNoResponse)
		return
	}

	delay := networkDelay
	if c.shouldInjectFault() {
		delay = c.randomDuration(lateRequestDelayMax)
	}

	finishAfter(requestTimeout, *new(T), errNoResponse)
	c.After(delay, func() {
		if !n.IsRunning() {
			return
		}

		serve(n, func(value T, err error) {
			if n.IsRunning() && !c.shouldInjectFault() {
				finishAfter(networkDelay, value, err)
			}
		})
	})
}

// callOrRetry is like call, but after an error it pauses and calls retry instead of done.
func callOrRetry[T any](c *client, g raftcore.GroupID, serve request[T], retry func(), done func(T)) {
	call(c, g, serve, func(value T, err error) {
		if err != nil {
			c.Logf("a request to group %d failed: %v", g, err)
			c.afterPause(retry)
			return
		}
		done(value)
	})
}

// proposeReply reports a refused command as an error.
type proposeReply func(raftcore.Outcome, error)

// OnProposalResult implements actors.ProposeReply.
func (f proposeReply) OnProposalResult(res actors.ProposeResult) {
	o := res.Outcome
	if res.Err == nil && o.Verdict != raftcore.Accepted && o.Verdict != raftcore.Duplicate {
		f(o, fmt.Errorf("verdict %v: %v", o.Verdict, o.Value))
		return
	}
	f(o, res.Err)
}

type endOffsetReply func(int64, error)

// OnEndOffset implements actors.EndOffsetReply.
func (f endOffsetReply) OnEndOffset(_, highWatermark raftcore.Offset, _ uint64, err error) {
	f(int64(highWatermark), err)
}

// endRequest reads the end of a partition linearizably.
func endRequest(p *mirroredPartition) request[int64] {
	return func(n Node, reply func(int64, error)) {
		n.Dispatch(p.group, &actors.ReadEndOffset{Reply: endOffsetReply(func(end int64, err error) {
			if err == nil {
				p.highestEnd = max(p.highestEnd, end)
			}
			reply(end, err)
		})})
	}
}

func metadataRequest(c *metav1.Command) request[raftcore.Outcome] {
	payload, err := proto.MarshalOptions{Deterministic: true}.Marshal(c)
	if err != nil {
		panic("mrsim: encode a metadata command: " + err.Error())
	}

	return func(n Node, reply func(raftcore.Outcome, error)) {
		n.Dispatch(raftcore.MetadataGroup, &actors.Propose{Payload: payload, Reply: proposeReply(reply)})
	}
}

// appendRequest proposes a command if the node's own metadata allows it, as the broker does.
func (w *Workload) appendRequest(p *mirroredPartition, c partition.Command, isCopy bool) request[raftcore.Outcome] {
	return func(n Node, reply func(raftcore.Outcome, error)) {
		t := w.topicOn(n)
		w.countIf(w.cut != nil && metadata.IsFollowing(t), StaleMetadataUsed)
		if t == nil || !metadata.AcceptsAppend(t, isCopy) {
			w.countIf(!isCopy, ProducerRejected)
			reply(raftcore.Outcome{}, errRejected)
			return
		}

		n.Dispatch(p.group, &actors.Propose{Command: c, Reply: proposeReply(reply)})
	}
}

// readRecords returns the records that node n has stored from an offset on, and the offset after
// them. A store can lag behind the responses of its node.
func (w *Workload) readRecords(n Node, p *mirroredPartition, from int64) (all []recordbatch.Record, end int64) {
	for {
		chunk, err := n.Read(p.group, raftcore.Offset(from))
		if err != nil && !errors.Is(err, partition.ErrOutOfRange) {
			w.Failf("a read fails", "group %d, from offset %d: %v", p.group, from, err)
		}
		if err != nil || int64(chunk.Next) <= from {
			return all, from
		}

		for _, b := range chunk.Batches {
			records, err := recordbatch.Decode(b)
			if err != nil {
				w.Failf("a stored batch cannot be decoded", "group %d, from offset %d: %v", p.group, from, err)
			}
			all = append(all, records...)
		}
		from = int64(chunk.Next)
	}
}
