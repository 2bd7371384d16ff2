package client

import (
	"context"
	"sync"
)

// peeksMax limits a Client's waiting peeks. Each takes one of a connection's 1,000 streams, and a node
// blocks a host that cancels that many calls at once.
const peeksMax = 256

// peekTurns lets one idle worker per queue peek, while the others wait for their turn.
type peekTurns struct {
	mu      sync.Mutex
	byQueue map[string]*peekTurn
}

type peekTurn struct {
	held, failed chan struct{}
	workers      int // that hold or await the turn
}

// run calls peek in the worker's turn. If too many queues have idle workers, it returns immediately, so
// that the worker polls. If a peek fails, the waiting workers return too, and meet the error
// themselves.
func (p *peekTurns) run(ctx context.Context, queue string, peek func() error) {
	turn := p.join(queue)
	if turn == nil {
		return
	}
	defer p.leave(queue, turn)

	select {
	case turn.held <- struct{}{}:
		if peek() != nil && ctx.Err() == nil {
			close(turn.failed) // the turn stays held, so nobody closes this again
			return
		}
		<-turn.held
	case <-turn.failed:
	case <-ctx.Done():
	}
}

func (p *peekTurns) join(queue string) *peekTurn {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.byQueue == nil {
		p.byQueue = map[string]*peekTurn{}
	}
	if p.byQueue[queue] == nil {
		if len(p.byQueue) == peeksMax {
			return nil
		}
		p.byQueue[queue] = &peekTurn{held: make(chan struct{}, 1), failed: make(chan struct{})}
	}

	p.byQueue[queue].workers++
	return p.byQueue[queue]
}

func (p *peekTurns) leave(queue string, turn *peekTurn) {
	p.mu.Lock()
	defer p.mu.Unlock()

	turn.workers--
	if turn.workers == 0 {
		delete(p.byQueue, queue)
	}
}
