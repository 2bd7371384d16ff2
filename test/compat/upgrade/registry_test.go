package upgrade

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/raftcore"
)

const (
	schemasTopic = "_schemas"
	registerPath = "/subjects/new/versions"
	registerBody = `{"schema":"\"long\""}`
)

// externalRegistry uses the topic and the consumer group of Confluent's registry.
type externalRegistry struct {
	cluster *upgradeCluster
	client  *kgo.Client
	values  []string // of all its records
}

func startExternalRegistry(r *upgradeCluster) *externalRegistry {
	client, err := kgo.NewClient(kgo.SeedBrokers(r.kafkaAddrs[1], r.kafkaAddrs[2], r.kafkaAddrs[3]),
		kgo.DefaultProduceTopic(schemasTopic))
	r.must(err)
	r.t.Cleanup(client.Close)

	settings := map[string]*string{"cleanup.policy": new("compact")}
	_, err = kadm.NewClient(client).CreateTopic(r.ctx, 1, 3, settings, schemasTopic)
	r.must(err)
	return &externalRegistry{cluster: r, client: client}
}

func (e *externalRegistry) joinGroup() {
	r := e.cluster
	member, err := kgo.NewClient(kgo.SeedBrokers(r.kafkaAddrs[1]), kgo.ConsumerGroup("schema-registry"),
		kgo.ConsumeTopics(schemasTopic))
	r.must(err)
	r.t.Cleanup(member.Close)

	r.must(member.PollFetches(r.ctx).Err())
}

// registerAndVerify adds a schema, and checks that the topic holds only this registry's records.
func (e *externalRegistry) registerAndVerify() {
	r := e.cluster
	r.t.Helper()

	id := len(e.values) + 1
	key := fmt.Sprintf(`{"keytype":"SCHEMA","subject":"old","version":%d,"magic":1}`, id)
	text := fmt.Sprintf(`{"type":"fixed","name":"F%d","size":1}`, id)
	value := fmt.Sprintf(`{"subject":"old","version":%d,"id":%d,"schema":%q}`, id, id, text)
	record, err := e.client.ProduceSync(r.ctx, kgo.KeyStringRecord(key, value)).First()
	r.must(err)
	if record.Offset != int64(len(e.values)) {
		r.t.Errorf("schema %d is at offset %d, want %d", id, record.Offset, len(e.values))
	}

	e.values = append(e.values, value)
	if got, want := r.readTopic(schemasTopic), strings.Join(e.values, "\n")+"\n"; got != want {
		r.t.Errorf("topic %s has the values %q, want %q", schemasTopic, got, want)
	}
}

// describeTopic returns the ID, partition count and cleanup policy of the topic.
func (e *externalRegistry) describeTopic() string {
	r := e.cluster
	admin := kadm.NewClient(e.client)
	topics, err := admin.ListTopics(r.ctx, schemasTopic)
	r.must(err)
	r.must(topics.Error())

	configs, err := admin.DescribeTopicConfigs(r.ctx, schemasTopic)
	r.must(err)
	r.must(configs[0].Err)

	description := fmt.Sprintf("ID %v, %d partitions", topics[schemasTopic].ID, len(topics[schemasTopic].Partitions))
	for _, config := range configs[0].Configs {
		if config.Key == "cleanup.policy" {
			description += ", " + config.MaybeValue()
		}
	}
	return description
}

// checkRegistry sends a request to node 1, and returns an error for an unexpected response.
func (r *upgradeCluster) checkRegistry(method, path, body string, wantStatus int, wantText string) error {
	url := "http://" + r.HTTPAddr(1) + "/registry" + path
	req, err := http.NewRequestWithContext(r.ctx, method, url, strings.NewReader(body))
	r.must(err)

	resp, err := http.DefaultClient.Do(req)
	r.must(err)
	defer resp.Body.Close()

	got, err := io.ReadAll(resp.Body)
	r.must(err)
	if resp.StatusCode != wantStatus || !strings.Contains(string(got), wantText) {
		return fmt.Errorf("%s %s = %d %s, want %d with %q", method, path, resp.StatusCode, got, wantStatus, wantText)
	}
	return nil
}

// The built-in registry serves the topic of an external registry, but does not change it.
func TestUpgradeKeepsExternalRegistry(t *testing.T) {
	r := newUpgradeCluster(t, raftcore.Version8)
	external := startExternalRegistry(r)
	external.registerAndVerify()
	before := external.describeTopic()

	r.upgradeWithFullStop()
	external.joinGroup()
	r.must(r.checkRegistry("GET", "/schemas/ids/1", "", http.StatusOK, "F1"))
	r.must(r.checkRegistry("POST", registerPath, registerBody, http.StatusUnprocessableEntity, "another registry"))

	external.registerAndVerify()
	r.must(r.checkRegistry("GET", "/subjects/old/versions", "", http.StatusOK, "[1,2]"))
	r.must(r.WaitHealthy(r.ctx))
	if after := external.describeTopic(); after != before {
		t.Errorf("topic %s after the upgrade has %s, want %s", schemasTopic, after, before)
	}
}
