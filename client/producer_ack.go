package client

// ackNotifier passes the results of batches to ProducerConfig.OnAck and to Tickets. Producer.mu
// guards acks and lastAck.
type ackNotifier struct {
	p       *Producer
	acks    []*batch      // completed batches whose results have not been delivered yet
	lastAck *batch        // the batch most recently added to acks
	wake    chan struct{} // signals that acks has grown; capacity 1
}

// run delivers the results of batches in order, until the Producer stops and none are left.
func (n *ackNotifier) run() {
	for {
		n.p.mu.Lock()
		acks := n.acks
		n.acks = nil
		n.p.mu.Unlock()
		for _, b := range acks {
			n.deliver(b)
		}
		if len(acks) > 0 {
			continue
		}
		select {
		case <-n.wake:
		case <-n.p.ctx.Done():
			if n.isEmpty() {
				return
			}
		}
	}
}

func (n *ackNotifier) deliver(b *batch) {
	n.p.cfg.OnAck(b.ack)
	n.p.mu.Lock()
	if n.p.firstErr == nil {
		n.p.firstErr = b.ack.Err
	}
	n.p.release(b.bytes)
	n.p.mu.Unlock()
	close(b.done)
}

func (n *ackNotifier) isEmpty() bool {
	n.p.mu.Lock()
	defer n.p.mu.Unlock()
	return len(n.acks) == 0
}
