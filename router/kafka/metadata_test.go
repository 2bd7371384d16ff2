package kafka_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// leaders are those of a topic's partitions, as a client is told on one connection.
func (w *wire) leaders(topic string) (all []int32) {
	w.t.Helper()
	req, resp := kmsg.NewPtrMetadataRequest(), kmsg.NewPtrMetadataResponse()
	req.Version, resp.Version, req.Topics = 1, 1, []kmsg.MetadataRequestTopic{{Topic: &topic}}
	must(w.t, resp.ReadFrom(w.ask(1, req)[4:]))
	for _, p := range resp.Topics[0].Partitions {
		all = append(all, p.Leader)
	}
	return all
}

func TestAClientIsSentToALeaderWhileLeadershipIsHandedOver(t *testing.T) {
	t.Parallel()
	const handovers = 40
	c := start(t, 3)
	c.topic("t", 1)
	w, ended := c.dial(c.Nodes[1].KafkaAddrs()[0]), make(chan error, 1)
	go func() {
		for done := 0; done < handovers && c.ctx.Err() == nil; {
			if _, err := c.ours.TransferLeader(c.ctx, "t", 0, uint64(done%len(c.Configs)+1)); err == nil { // else the next one has not caught up yet
				done++
			}
		}
		ended <- c.ctx.Err()
	}()
	asked, nowhere := 0, 0
	for {
		select {
		case err := <-ended:
			must(t, err)
			if nowhere > handovers { // one that takes long may be noticed
				t.Errorf("of %d answers during %d handovers, %d name no leader", asked, handovers, nowhere)
			}
			return
		default:
			asked++
			if w.leaders("t")[0] < 0 {
				nowhere++
			}
		}
	}
}
