package kafka_test

import (
	"math"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// sendRawRequestToNode sends a request to a node on a new connection and returns the response.
// Unlike a client library, it never changes, reroutes or retries the request.
func sendRawRequestToNode[T kmsg.Response](c *cluster, id raftcore.NodeID, req kmsg.Request) T {
	c.t.Helper()
	resp := req.ResponseKind()
	headerBytes := 4
	if req.IsFlexible() {
		headerBytes++ // the header ends with an empty list of tagged fields
	}

	w := c.dial(c.Nodes[id].KafkaAddrs()[0])
	must(c.t, resp.ReadFrom(w.roundTrip(1, req)[headerBytes:]))
	must(c.t, w.Close())
	return resp.(T)
}

// topicToCreate returns a topic for a CreateTopics request. configs alternates names and values.
func topicToCreate(name string, partitions int32, replicas int16, configs ...string) kmsg.CreateTopicsRequestTopic {
	t := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: replicas}
	for pair := range slices.Chunk(configs, 2) {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: pair[0], Value: &pair[1]})
	}
	return t
}

func createTopicsRequest(topics ...kmsg.CreateTopicsRequestTopic) *kmsg.CreateTopicsRequest {
	return &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 20_000, Topics: topics}
}

// wantErrorPerItem checks the error code of each item of a response. A nil error means success.
func wantErrorPerItem[T any](t testing.TB, items []T, code func(T) int16, want ...*kerr.Error) {
	t.Helper()
	var got []*kerr.Error
	for _, item := range items {
		got = append(got, kerr.TypedErrorForCode(code(item)))
	}
	if !slices.Equal(got, want) {
		t.Fatalf("errors in %T = %v, want %v", items, got, want)
	}
}

func (c *cluster) wantCreateTopicsResult(
	id raftcore.NodeID, req *kmsg.CreateTopicsRequest, want ...*kerr.Error,
) []kmsg.CreateTopicsResponseTopic {
	c.t.Helper()
	got := sendRawRequestToNode[*kmsg.CreateTopicsResponse](c, id, req).Topics
	wantErrorPerItem(c.t, got, func(t kmsg.CreateTopicsResponseTopic) int16 { return t.ErrorCode }, want...)
	return got
}

// The topic administration APIs must return the same responses as Apache Kafka 4.4, except where
// docs/kafka-reference.md lists a difference.
func TestTopicAdminResponses(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		shared := startCluster(t, 1)
		for name, check := range map[string]func(*cluster){ // order does not matter
			"CreateTopics":     checkCreateTopicsResponses,
			"DeleteTopics":     checkDeleteTopicsResponses,
			"CreatePartitions": checkCreatePartitionsResponses,
			"ZeroTimeout":      checkZeroTimeoutResponses,
			"ElectLeaders":     checkElectLeadersResponses,
			"Reassignments":    checkReassignmentResponses,
		} {
			testkit.Step(t, name, func(t *testing.T) {
				c := *shared
				c.t = t
				check(&c)
			})
		}
	})
}

func checkCreateTopicsResponses(c *cluster) {
	c.wantCreateTopicsResult(1,
		createTopicsRequest(topicToCreate("a.b", 1, 1, "retention.ms", "bad", "retention.ms", "5000")), nil)
	if ms := c.topicSummary("a.b").GetRetention().GetRetentionMs(); ms != 5000 {
		c.t.Errorf("retention.ms after CreateTopics set it twice = %d, want the last value, 5000", ms)
	}

	nullValue := topicToCreate("null", 1, 1)
	assigned := topicToCreate("assigned", 1, -1)
	nullValue.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "retention.ms"}}
	assigned.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1}}}

	for _, validateOnly := range []bool{true, false} {
		req := createTopicsRequest(topicToCreate("a.b", 0, 0), topicToCreate("a_b", 1, 1), nullValue, assigned,
			topicToCreate("config-first", 0, 0, "no.such.setting", "1"),
			topicToCreate("factor-first", 0, 0, "min.insync.replicas", "2"),
			topicToCreate("count-first", -2, 2), topicToCreate("too-few-nodes", 1, 2), topicToCreate("valid", 1, 1))
		req.ValidateOnly = validateOnly

		got := c.wantCreateTopicsResult(1, req, kerr.TopicAlreadyExists, nil, nil, kerr.InvalidRequest,
			kerr.InvalidConfig, kerr.InvalidReplicationFactor, kerr.InvalidPartitions, kerr.InvalidReplicationFactor,
			nil)
		failed := got[0]
		valid := got[len(got)-1]
		if failed.Configs == nil || failed.NumPartitions != -1 || failed.TopicID != [16]byte{} ||
			valid.TopicID == [16]byte{} {
			c.t.Errorf("CreateTopics(validate only: %v) = failed %+v and valid %+v, want non-null configs and -1 "+
				"partitions in the first, an ID only in the second", validateOnly, failed, valid)
		}
	}

	c.wantCreateTopicsResult(1,
		createTopicsRequest(topicToCreate("small", 1, 1), topicToCreate("huge", math.MaxInt32, 1)), nil,
		kerr.InvalidPartitions)
}

func checkDeleteTopicsResponses(c *cluster) {
	created := c.wantCreateTopicsResult(1, createTopicsRequest(topicToCreate("x", 1, 1), topicToCreate("y", 1, 1)), nil,
		nil)
	type ref = kmsg.DeleteTopicsRequestTopic
	xByName := ref{Topic: new("x")}
	xByID := ref{TopicID: created[0].TopicID}
	remove := func(topics []ref, want ...*kerr.Error) []kmsg.DeleteTopicsResponseTopic {
		c.t.Helper()
		got := sendRawRequestToNode[*kmsg.DeleteTopicsResponse](c, 1, &kmsg.DeleteTopicsRequest{
			Version:       6,
			TimeoutMillis: 20_000,
			Topics:        topics,
		}).Topics
		wantErrorPerItem(c.t, got, func(t kmsg.DeleteTopicsResponseTopic) int16 { return t.ErrorCode }, want...)
		return got
	}

	for _, invalid := range [][]ref{
		{{}},
		{{Topic: xByName.Topic, TopicID: xByID.TopicID}},
		{xByName, xByName},
		{xByID, xByID},
		{xByID, xByName},
	} {
		remove(invalid, kerr.InvalidRequest)
	}

	got := remove([]ref{xByName, {TopicID: created[1].TopicID}, {Topic: new("missing")}}, nil, nil,
		kerr.UnknownTopicOrPartition)
	if got[0].TopicID != xByID.TopicID || got[1].Topic == nil || *got[1].Topic != "y" {
		c.t.Errorf("DeleteTopics(x by name, y by ID) = %+v, want the ID of x and the name y", got)
	}

	c.wantCreateTopicsResult(1, createTopicsRequest(topicToCreate("x", 1, 1)), nil)
	remove([]ref{xByID}, kerr.UnknownTopicID)
}

func checkCreatePartitionsResponses(c *cluster) {
	c.createTopic("p", 1)
	c.createTopic("q", 1)
	type growth = kmsg.CreatePartitionsRequestTopic
	grow := func(topics []growth, want ...*kerr.Error) {
		c.t.Helper()
		got := sendRawRequestToNode[*kmsg.CreatePartitionsResponse](c, 1, &kmsg.CreatePartitionsRequest{
			Version:       3,
			TimeoutMillis: 20_000,
			Topics:        topics,
		}).Topics
		wantErrorPerItem(c.t, got, func(t kmsg.CreatePartitionsResponseTopic) int16 { return t.ErrorCode }, want...)
	}

	grow([]growth{{Topic: "p", Count: 2}, {Topic: "q", Count: 2}, {Topic: "p", Count: 3}}, kerr.InvalidRequest, nil)
	grow([]growth{{Topic: "q", Count: math.MaxInt32}}, kerr.InvalidPartitions)
	grow([]growth{{Topic: "q", Count: 3, Assignment: []kmsg.CreatePartitionsRequestTopicAssignment{}}}, nil)
	if p, q := c.topicSummary("p").GetPartitions(), c.topicSummary("q").GetPartitions(); p != 1 || q != 3 {
		c.t.Errorf("the topics have %d and %d partitions, want 1 and 3", p, q)
	}

	// Exactly one of several concurrent requests for the same count succeeds.
	conns := []*rawConn{c.dial(c.Nodes[1].KafkaAddrs()[0]), c.dial(c.Nodes[1].KafkaAddrs()[0])}
	successes := 0
	for _, w := range conns {
		w.send(kmsg.NewRequestFormatter().AppendRequest(nil,
			&kmsg.CreatePartitionsRequest{TimeoutMillis: 20_000, Topics: []growth{{Topic: "p", Count: 2}}}, 1))
	}

	for _, w := range conns {
		var resp kmsg.CreatePartitionsResponse
		must(c.t, resp.ReadFrom(w.readResponse()[4:]))
		if resp.Topics[0].ErrorCode == 0 {
			successes++
		}
	}

	if successes != 1 {
		c.t.Errorf("%d concurrent CreatePartitions requests succeeded, want 1", successes)
	}
}

func checkZeroTimeoutResponses(c *cluster) {
	req := createTopicsRequest(topicToCreate("zero", 1, 1), topicToCreate("zero-partitions", 0, 1))
	req.TimeoutMillis = 0
	c.wantCreateTopicsResult(1, req, kerr.RequestTimedOut, kerr.InvalidPartitions)
	if c.topicSummary("zero") == nil {
		c.t.Fatal("the topic is missing after CreateTopics with timeout 0, want it created")
	}

	deleted := sendRawRequestToNode[*kmsg.DeleteTopicsResponse](c, 1, &kmsg.DeleteTopicsRequest{
		Version:       5,
		TimeoutMillis: -1,
		TopicNames:    []string{"zero"},
	}).Topics[0]
	if deleted.ErrorCode != kerr.RequestTimedOut.Code || c.topicSummary("zero") != nil {
		c.t.Errorf("DeleteTopics with timeout -1 = %+v, want REQUEST_TIMED_OUT and the topic deleted", deleted)
	}
}

func checkElectLeadersResponses(c *cluster) {
	c.createTopic("e", 1)
	named := []kmsg.ElectLeadersRequestTopic{{Topic: "e", Partitions: []int32{0}}, {Topic: "no-partitions"}}
	for want, req := range map[*kerr.Error]*kmsg.ElectLeadersRequest{ // order does not matter
		kerr.InvalidRequest:  {Version: 2, ElectionType: 2, TimeoutMillis: 20_000, Topics: named},
		kerr.RequestTimedOut: {Version: 2, Topics: named},
	} {
		got := sendRawRequestToNode[*kmsg.ElectLeadersResponse](c, 1, req)
		if got.ErrorCode != want.Code || len(got.Topics) != 2 || got.Topics[0].Partitions[0].ErrorCode != want.Code {
			c.t.Errorf("ElectLeaders = %+v, want 2 topics, and %v at the top level and in the partition", got, want)
		}
	}

	all := sendRawRequestToNode[*kmsg.ElectLeadersResponse](c, 1, &kmsg.ElectLeadersRequest{
		Version:       2,
		TimeoutMillis: 20_000,
	}).Topics
	if !slices.ContainsFunc(all, func(t kmsg.ElectLeadersResponseTopic) bool {
		return t.Topic == "e" && len(t.Partitions) == 0
	}) {
		c.t.Errorf("ElectLeaders(all partitions) = %+v, want topic e listed without partitions", all)
	}
}

func checkReassignmentResponses(c *cluster) {
	c.createTopic("r", 1)
	type move = kmsg.AlterPartitionAssignmentsRequestTopicPartition
	req := &kmsg.AlterPartitionAssignmentsRequest{Version: 1, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{
		{
			Topic: "r",
			Partitions: []move{
				{Partition: 1},
				{Replicas: []int32{1, 9}},
				{Replicas: []int32{1, 1}},
				{Replicas: []int32{1}},
			},
		}}}

	code := func(p kmsg.AlterPartitionAssignmentsResponseTopicPartition) int16 { return p.ErrorCode }
	got := sendRawRequestToNode[*kmsg.AlterPartitionAssignmentsResponse](c, 1, req)
	wantErrorPerItem(c.t, got.Topics[0].Partitions, code,
		slices.Repeat([]*kerr.Error{kerr.TypedErrorForCode(got.ErrorCode)}, 4)...)
	if got.ErrorCode != kerr.RequestTimedOut.Code {
		c.t.Errorf("reassignment with timeout 0 = %+v, want REQUEST_TIMED_OUT", got)
	}

	req.TimeoutMillis = 20_000
	got = sendRawRequestToNode[*kmsg.AlterPartitionAssignmentsResponse](c, 1, req)
	wantErrorPerItem(c.t, got.Topics[0].Partitions, code, kerr.UnknownTopicOrPartition, kerr.InvalidReplicaAssignment,
		kerr.InvalidReplicaAssignment, nil)
	if got.AllowReplicationFactorChange {
		c.t.Error("the reassignment response has AllowReplicationFactorChange = true, want false as in the request")
	}
}
