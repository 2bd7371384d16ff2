package node

import (
	"context"

	"github.com/multiraftd/multiraftd/router/broker/traffic"
)

// trafficLoop ends the windows of the traffic rates, and stores the use of topics, until ctx is done.
func (n *Node) trafficLoop(ctx context.Context) {
	runPeriodically(ctx, n.clock.startTime, traffic.WindowTime, func() {
		n.broker.Traffic.EndWindow()
		n.saveTopicUse(ctx, false)
	})
}

// saveTopicUse waits for one election timeout at most, so that it delays neither a window nor a shutdown
// by much. The next call repeats what has failed.
func (n *Node) saveTopicUse(ctx context.Context, isFinal bool) {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.ElectionTimeout)
	defer cancel()
	if err := n.broker.TopicAdmin.SaveTopicUse(ctx, isFinal); err != nil {
		n.cfg.Logger.Debug("cannot store when topics were last used", "err", err)
	}
}
