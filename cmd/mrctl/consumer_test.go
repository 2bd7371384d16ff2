package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// sampleConsumerGroup returns a consumer group on a topic with two partitions. Partition 0 lags
// and has no member. Partition 1 has a member, but its offsets are unknown because its leader does
// not respond.
func sampleConsumerGroup() *multiraftv1.DescribeConsumerGroupResponse {
	committed := int64(7)
	end := int64(9)
	lag := int64(2)
	millis := int64(61_900)
	return &multiraftv1.DescribeConsumerGroupResponse{
		Group:       "billing",
		State:       multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_STABLE,
		Coordinator: 1,
		Members: []*multiraftv1.ConsumerGroupMember{{
			MemberId:   "biller-1",
			ClientId:   "biller",
			Host:       "10.0.0.7",
			Partitions: []*multiraftv1.TopicPartition{{Topic: "orders", TopicId: 1, Partition: 1}},
		}},
		Positions: []*multiraftv1.ConsumerPosition{
			{
				Topic:     "orders",
				TopicId:   1,
				Committed: &committed,
				End:       &end,
				Lag:       &lag,
				LagMs:     &millis,
				Cause:     multiraftv1.LagCause_LAG_CAUSE_NO_MEMBER,
			},
			{Topic: "orders", TopicId: 1, Partition: 1, MemberId: "biller-1"},
		},
		Notes: []*multiraftv1.HealthReason{{What: "nobody reads it", Why: "nobody is there", Try: "start somebody"}},
	}
}

func TestConsumerListAndDescribe(t *testing.T) {
	c := startCluster(t, 1)
	if out := c.mustRun("", "consumer", "list", "-o", "json"); out != "[]\n" {
		t.Errorf("consumer list -o json without groups printed %q, want []", out)
	}

	c.cluster.SetConsumerGroup(sampleConsumerGroup())
	for args, want := range map[string]string{
		"consumer list": "GROUP STATE MEMBERS COORDINATOR TOTAL-LAG LAG-SECONDS CAUSE " +
			"billing stable 1 1 - 61 -",
		"consumer list -o json":     `[{"group":"billing","state":"stable","members":1,"coordinator":1,"lag_seconds":61,"total_lag_seconds":null,"cause":"","lag_sum":null}]`,
		"consumer describe billing": "biller-1 - biller 10.0.0.7 1",
		"consumer describe billing ": "TOPIC PARTITION CURRENT-OFFSET LOG-END-OFFSET LAG LAG-SECONDS CAUSE " +
			"MEMBER-ID orders 0 7 9 2 61 no_member - orders 1 - - - - - biller-1 What: nobody reads it Why: " +
			"nobody is there Try: start somebody",
		"consumer describe billing -o json": `{"id":"biller-1","instance":"","client_id":"biller","host":"10.0.0.7","partitions":[{"topic":"orders","partition":1}]}`,
		"consumer describe billing  -o json": `"partitions":[{"topic":"orders","partition":0,"committed":7,"end":9,"lag":2,"lag_seconds":61,"cause":"no_member","member":"","catches_up_seconds":null,"high_watermark":null,"total_lag":null,"total_lag_seconds":null},` +
			`{"topic":"orders","partition":1,"committed":null,"end":null,"lag":null,"lag_seconds":null,"cause":"","member":"biller-1","catches_up_seconds":null,"high_watermark":null,"total_lag":null,"total_lag_seconds":null}],"notes":[{"what":`,
	} {
		out := strings.Join(strings.Fields(c.mustRun("", strings.Fields(args)...)), " ")
		if !strings.Contains(out, want) {
			t.Errorf("mrctl %s printed %q, want it to contain %q", args, out, want)
		}
	}

	var all map[string]any
	if err := json.Unmarshal([]byte(c.mustRun("", "consumer", "describe", "billing", "-o", "json")), &all); err != nil {
		t.Fatal(err)
	}

	for _, field := range []string{"group", "state", "coordinator", "members", "partitions"} {
		if _, ok := all[field]; !ok {
			t.Errorf("consumer describe -o json lacks the field %q", field)
		}
	}

	for _, field := range []string{"topic", "partition", "committed", "end", "lag", "lag_seconds", "cause", "member"} {
		if _, ok := all["partitions"].([]any)[0].(map[string]any)[field]; !ok {
			t.Errorf("consumer describe -o json lacks the field %q in partitions[0]", field)
		}
	}
}

func TestConsumerDescribeUnknownGroup(t *testing.T) {
	c := startCluster(t, 1)
	r := c.run(nil, "consumer", "describe", "nobody")
	if r.exitCode != cli.ExitFailed || r.stdout != "" ||
		!strings.Contains(r.stderr, client.UnknownConsumerGroup.Error()) || !strings.Contains(r.stderr, "nobody") {
		t.Errorf("consumer describe of an unknown group = %+v, want ExitFailed, UnknownConsumerGroup with the group "+
			"name, and empty stdout", r)
	}
}
