package kafka_test

import (
	"bytes"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// partitionLeaders sends a Metadata request and returns the leader of each of the topic's
// partitions.
func (w *rawConn) partitionLeaders(topic string) (all []int32) {
	w.t.Helper()
	req := kmsg.NewPtrMetadataRequest()
	resp := kmsg.NewPtrMetadataResponse()
	req.Version = 1
	resp.Version = 1
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	must(w.t, resp.ReadFrom(w.roundTrip(1, req)[4:]))
	for _, p := range resp.Topics[0].Partitions {
		all = append(all, p.Leader)
	}
	return all
}

func TestMetadataHasLeaderDuringTransfer(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		const handovers = 40
		c := startCluster(t, 3)
		c.createTopic("t", 1)
		w := c.dial(c.Nodes[1].KafkaAddrs()[0])

		asked, leaderless := 0, 0
		for done := 0; done < handovers; {
			must(t, c.ctx.Err())
			ended := make(chan error, 1)
			go func() {
				_, err := c.goClient.TransferLeader(c.ctx, "t", 0, uint64(done%len(c.Configs)+1))
				ended <- err
			}()

			// An election takes no fake time, so only requests without a pause can overlap it.
			const requestsWithoutPause = 50
			for sent := 0; len(ended) == 0; sent++ {
				asked++
				if w.partitionLeaders("t")[0] < 0 {
					leaderless++
				}
				if sent >= requestsWithoutPause {
					testkit.AdvanceClock(t, 10*time.Millisecond)
				}
			}

			// Count only successful transfers. A transfer fails until the target replica has caught
			// up.
			err := <-ended
			if err == nil {
				done++
			}
			testkit.AdvanceClock(t, 10*time.Millisecond)
		}

		// Tolerate a few responses without a leader, because the node waits only briefly for a
		// new leader before it responds to Metadata.
		if leaderless > handovers {
			t.Errorf("%d of %d Metadata responses had no leader during %d leader transfers, want at most one each",
				leaderless, asked, handovers)
		}
	})
}

// stuckClientWarningCounter is a log destination that counts the warnings about clients that fetch
// metadata but never reach an advertised address.
type stuckClientWarningCounter struct{ atomic.Int32 }

func (w *stuckClientWarningCounter) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("never connected to an advertised address")) {
		w.Add(1)
	}
	return len(line), nil
}

func TestStuckClientWarningIsLogged(t *testing.T) {
	testkit.SkipUnlessLong(t, "the warning follows 10 s of retries")
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		var warnings stuckClientWarningCounter
		c := startCluster(t, 1, func(cfg *node.Config) {
			cfg.AdvertiseKafka = []string{"unreachable.invalid:9092"}
			cfg.Logger = slog.New(slog.NewTextHandler(&warnings, nil))
		})
		c.createTopic("t", 1)

		w := c.dial(c.Configs[1].KafkaAddrs[0])
		testkit.Eventually(t, "the node warns about the client", func() bool {
			w.partitionLeaders("t")
			return warnings.Load() > 0
		})
	})
}
