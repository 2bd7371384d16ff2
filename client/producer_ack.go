package client

import "errors"

// ackNotifier passes the results of batches to ProducerConfig.OnAck and to Tickets. Producer.mu
// guards undeliveredBatches and lastCompletedBatch.
type ackNotifier struct {
	producer *Producer
	// Completed batches whose results the application has not received yet.
	undeliveredBatches []*batch
	lastCompletedBatch *batch        // the batch most recently added to undeliveredBatches
	wake               chan struct{} // signals new undelivered batches; capacity 1
}

// run delivers the results of batches in order, until the Producer stops and none are left.
func (n *ackNotifier) run() {
	for {
		n.producer.mu.Lock()
		acks := n.undeliveredBatches
		n.undeliveredBatches = nil
		n.producer.mu.Unlock()

		for _, b := range acks {
			n.deliverAck(b)
		}

		if len(acks) > 0 {
			continue
		}

		select {
		case <-n.wake:
		case <-n.producer.ctx.Done():
			if n.isEmpty() {
				return
			}
		}
	}
}

func (n *ackNotifier) deliverAck(b *batch) {
	n.producer.cfg.OnAck(b.ack)
	n.producer.mu.Lock()
	switch first := n.producer.firstErrSinceFlush; {
	case first == nil:
		n.producer.firstErrSinceFlush = b.ack.Err
	case errors.Is(b.ack.Err, OutcomeUnknown) && !errors.Is(first, OutcomeUnknown):
		n.producer.firstErrSinceFlush = errors.Join(first, b.ack.Err)
	}

	n.producer.releaseBuffer(b.reservedBufferBytes)
	n.producer.mu.Unlock()
	close(b.ackDelivered)
}

func (n *ackNotifier) isEmpty() bool {
	n.producer.mu.Lock()
	defer n.producer.mu.Unlock()
	return len(n.undeliveredBatches) == 0
}
