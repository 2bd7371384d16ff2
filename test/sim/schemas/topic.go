package schemas

import (
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/registry"
)

const (
	requestTimeout      = 600 * time.Millisecond
	networkDelayMax     = 10 * time.Millisecond
	lateRequestDelayMax = time.Second
)

// call sends a message to the leader, and then calls either done or retry. A request can arrive
// after its timeout, and a response can be lost.
func (s *server) call(newMessage func(reply func(ok bool)) any, done func(Node), retry func()) {
	n := s.Leader(s.group)
	if n == nil {
		s.after(s.randomDuration(pauseMax), retry)
		return
	}

	isFinished := false
	finishAfter := func(d time.Duration, f func()) {
		s.after(d, func() {
			if !isFinished {
				isFinished = true
				f()
			}
		})
	}

	message := newMessage(func(ok bool) {
		switch {
		case !n.IsRunning() || s.shouldInjectFault():
			s.CountEvent(ResponseLost)
		case ok:
			finishAfter(s.randomDuration(networkDelayMax), func() { done(n) })
		default:
			finishAfter(s.randomDuration(pauseMax), retry)
		}
	})

	delayMax := networkDelayMax
	if s.shouldInjectFault() {
		delayMax = lateRequestDelayMax
	}

	finishAfter(requestTimeout, retry)
	s.After(s.randomDuration(delayMax), func() {
		if n.IsRunning() {
			n.Dispatch(s.group, message)
		}
	})
}

type proposeReply func(actors.ProposeResult)

// OnProposalResult implements actors.ProposeReply.
func (f proposeReply) OnProposalResult(res actors.ProposeResult) { f(res) }

func (s *server) append(change registry.Change, done func(registry.Append), retry func()) {
	a, err := s.state.NewAppend(change, s.writer)
	if err != nil {
		s.Failf("a change cannot be encoded", "%v", err)
		return
	}

	options := partition.AppendOptions{IsConditional: a.ExpectedOffset != nil}
	if options.IsConditional {
		options.ExpectedOffset = raftcore.Offset(*a.ExpectedOffset)
	}

	s.call(func(reply func(bool)) any {
		onResult := func(res actors.ProposeResult) {
			_, isConflict := res.Outcome.Value.(*partition.UnexpectedOffsetError)
			s.countIf(isConflict, AppendConflicted)
			reply(res.Err == nil && res.Outcome.Verdict == raftcore.Accepted)
		}
		return &actors.Propose{Command: partition.NewAppend(a.Batch, options), Reply: proposeReply(onResult)}
	}, func(Node) { done(a) }, retry)
}

type endOffsetReply func(raftcore.Offset, error)

// OnEndOffset implements actors.EndOffsetReply.
func (f endOffsetReply) OnEndOffset(_, end raftcore.Offset, _ uint64, err error) { f(end, err) }

// readToEnd advances the state at least to the linearizable end of the topic.
func (s *server) readToEnd(done func()) {
	var end int64
	retry := func() { s.readToEnd(done) }

	s.call(func(reply func(bool)) any {
		return &actors.ReadEndOffset{Reply: endOffsetReply(func(offset raftcore.Offset, err error) {
			end = int64(offset)
			reply(err == nil)
		})}
	}, func(n Node) {
		if n.IsRunning() {
			s.state = s.replay(n, s.state)
			if s.rnd.IntN(10) == 0 {
				s.replay(n, registry.NewState())
			}
		}

		if s.state.NextOffset < end { // a store can lag behind the responses of its node
			retry()
			return
		}
		done()
	}, retry)
}

// replay applies all further records in the store of node n, and checks the result.
func (w *Workload) replay(n Node, state *registry.State) *registry.State {
	for {
		chunk, err := n.Read(w.group, raftcore.Offset(state.NextOffset))
		if errors.Is(err, partition.ErrOutOfRange) || err == nil && int64(chunk.Next) <= state.NextOffset {
			w.checkContent(state)
			return state
		}

		w.countIf(state.NextOffset == 0 && chunk.Compaction.CleanEnd > 0, CompactedLogReplayed)
		if err == nil {
			state, err = state.Advance(chunk.Batches, int64(chunk.Next), int64(chunk.Compaction.PurgedEnd))
		}

		if errors.Is(err, registry.ErrMissedTombstones) {
			w.CountEvent(TombstonesMissed)
			state = registry.NewState()
		} else if err != nil {
			w.Failf("the registry's topic cannot be read", "%v", err)
			return registry.NewState()
		}
	}
}
