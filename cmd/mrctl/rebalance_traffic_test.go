package main

import (
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// trafficFixture has topics of one partition, each with one record of about 190 kB. Its only load is
// reads, which change no replica's status and wake no Raft group.
type trafficFixture struct {
	multiRackClusterFixture
	client *client.Client
}

func (f trafficFixture) createTopic(name string) {
	f.wantOutput("topic create "+name+" --partitions 1 --replicas 3", cli.ExitOK, "")
	value := make([]byte, 190_000)
	rand.Read(value) // never fails
	_, err := f.client.AppendOnce(f.t.Context(), name, 0, client.Record{Value: value})
	testkit.Must(f.t, err)
}

func (f trafficFixture) leaderOf(topic string) uint64 {
	desc, err := f.client.Describe(f.t.Context(), topic, true)
	testkit.Must(f.t, err)
	return desc.GetPartitions()[0].GetLeader()
}

// read reads each topic's record the given number of times per second.
func (f trafficFixture) read(d time.Duration, perSecond int, topics ...string) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		for _, topic := range topics {
			r, err := f.client.NewReader(f.t.Context(), topic, client.ReadConfig{})
			testkit.Must(f.t, err)
			_, err = r.NextBatch(f.t.Context())
			testkit.Must(f.t, err)
			testkit.Must(f.t, r.Close())
		}
		testkit.AdvanceClock(f.t, time.Second/time.Duration(perSecond))
	}
}

func TestRebalanceEvensOutTraffic(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		cluster := nodes.Start(t, 3)
		f := trafficFixture{multiRackClusterFixture{cluster, t}, cluster.Client(client.Config{})}
		testkit.AdvanceClock(t, time.Minute) // new nodes get leaders without a wait for three minutes

		topicsByLeader := map[uint64][]string{}
		for i := range 9 {
			name := fmt.Sprint("t", i)
			f.createTopic(name)
			leader := f.leaderOf(name)
			topicsByLeader[leader] = append(topicsByLeader[leader], name)
		}
		hot := topicsByLeader[1]
		if len(hot) != 3 {
			t.Fatalf("topics by leader = %v, want three on node 1", topicsByLeader)
		}

		f.read(3*time.Minute+15*time.Second, 1, hot...)
		f.wantOutput("cluster rebalance", cli.ExitOK, `State: leaders move in \d+s.* Leader traffic: 5\d\d\S* KiB/s `+
			`on node 1, 0 B/s on node 2.* TRAFFIC t\d 0 1 2 1\d\d\S* KiB/s t\d 0 1 3 `)

		f.read(time.Minute+45*time.Second, 1, hot...)
		a, b, c := f.leaderOf(hot[0]), f.leaderOf(hot[1]), f.leaderOf(hot[2])
		if a == b || b == c || a == c {
			t.Fatalf("leaders of the loaded topics after five minutes = %d, %d and %d, want three nodes", a, b, c)
		}
		f.awaitMetric(`leader_transfers_total{reason="traffic_balance"}`)

		f.read(3*time.Minute+15*time.Second, 30, hot[0])
		f.wantOutput("cluster health", cli.ExitOK, "topic "+hot[0]+" partition 0 has too much traffic")
	})
}
