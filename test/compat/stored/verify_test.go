package stored

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const neverMatches = " (never matches)"

// verify compares the cluster's contents with want, except for the deleted topics.
func (c *cluster) verify(want *contents) {
	c.verifyTopics(want.Topics)
	c.verifyOffsets(want.Offsets)
	c.verifySequences(want.Sequences)
	c.verifyOpenTransactions(want.OpenTransactions)
	c.verifyUsers(want)
	c.verifyACLs(want.ACLs)
	c.verifyQueue(want.Queue)

	defaults, err := c.client.ClusterDefaults(c.ctx)
	c.must(err)
	if !maps.Equal(defaults, want.Defaults) {
		c.t.Errorf("ClusterDefaults() = %v, want %v", defaults, want.Defaults)
	}

	for id, text := range want.Schemas {
		if got, err := c.registry.schema(c.ctx, id); err != nil || got != text {
			c.t.Errorf("schema %d = %q, %v, want %q", id, got, err, text)
		}
	}
}

func (c *cluster) verifyTopics(want map[string]*topic) {
	listed, err := c.client.ListTopicsFromLeader(c.ctx)
	c.must(err)

	var names []string
	for _, summary := range listed {
		if summary.GetName() != schemasTopic {
			names = append(names, summary.GetName())
		}
	}
	slices.Sort(names)
	if wantNames := slices.Sorted(maps.Keys(want)); !slices.Equal(names, wantNames) {
		c.t.Fatalf("topics = %v, want %v", names, wantNames)
	}

	for _, name := range names {
		c.verifyTopic(name, want[name])
	}
}

func (c *cluster) verifyTopic(name string, want *topic) {
	described, err := c.client.Describe(c.ctx, name, true)
	c.must(err)
	if len(described.GetPartitions()) != len(want.Partitions) || described.GetCompacting() != want.Compacting {
		c.t.Errorf("Describe(%s) = %v, want %d partitions and compacting %v",
			name, described, len(want.Partitions), want.Compacting)
	}

	settings := map[string]string{}
	for _, s := range described.GetSettings() {
		settings[s.GetName()] = s.GetValue()
	}
	for setting, value := range want.Settings {
		if settings[setting] != value {
			c.t.Errorf("%s of topic %s = %q, want %q", setting, name, settings[setting], value)
		}
	}

	for p, records := range want.Partitions {
		got := c.read(name, client.ReadConfig{Partition: uint32(p)})
		if want.Unacknowledged != "" {
			got = slices.DeleteFunc(got, func(r record) bool { return r.Value == want.Unacknowledged })
		}
		c.compareRecords(fmt.Sprintf("partition %d of %s", p, name), got, records)
	}

	if len(want.Uncommitted) > 0 {
		all := slices.Concat(want.Partitions[0], want.Uncommitted)
		slices.SortFunc(all, func(a, b record) int { return cmp.Compare(a.Offset, b.Offset) })
		c.compareRecords("uncommitted read of "+name, c.read(name, client.ReadConfig{Uncommitted: true}), all)
	}
}

func (c *cluster) read(name string, cfg client.ReadConfig) (records []record) {
	cfg.From, cfg.To = client.Start(), client.End()
	reader, err := c.client.NewReader(c.ctx, name, cfg)
	c.must(err)
	defer func() { c.must(reader.Close()) }()

	for r, err := range reader.All(c.ctx) {
		c.must(err)
		got := record{
			Offset: r.Offset, Key: string(r.Key), Value: string(r.Value), Tombstone: r.Value == nil,
			TimestampMillis: r.TimestampMillis,
		}
		for _, h := range r.Headers {
			got.Headers += fmt.Sprintf("%s=%s;", h.Key, h.Value)
		}
		records = append(records, got)
	}
	return records
}

func (c *cluster) compareRecords(source string, got, want []record) {
	if len(got) != len(want) {
		c.t.Errorf("%s has %d records, want %d", source, len(got), len(want))
		return
	}

	for i, r := range got {
		if want[i].TimestampMillis == 0 {
			r.TimestampMillis = 0
		}
		if r != want[i] {
			c.t.Errorf("record %d of %s = %+.60v, want %+.60v", i, source, r, want[i])
			return
		}
	}
}

func (c *cluster) verifyOffsets(want map[string]int64) {
	for group, offset := range want {
		described, err := c.client.DescribeConsumerGroup(c.ctx, group)
		c.must(err)

		if !slices.ContainsFunc(described.GetPositions(), func(p *multiraftv1.ConsumerPosition) bool {
			return p.GetTopic() == "plain" && p.GetPartition() == 0 && p.GetCommitted() == offset
		}) {
			c.t.Errorf("positions of consumer group %s = %v, want offset %d", group, described.GetPositions(), offset)
		}
	}
}

func (c *cluster) verifySequences(want map[int64]int32) {
	if len(want) == 0 {
		return
	}

	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Configs[1].KafkaAddrs...),
		kgo.Dialer(testkit.NetworkOf(c.t).DialContext))
	c.must(err)
	defer cl.Close()

	described, err := kadm.NewClient(cl).DescribeProducers(c.ctx, kadm.TopicsSet{"compressed": {0: {}}})
	c.must(err)
	partition := described["compressed"].Partitions[0]
	c.must(partition.Err)

	for id, sequence := range want {
		if got := partition.ActiveProducers[id].LastSequence; got != sequence {
			c.t.Errorf("last sequence number of producer %d = %d, want %d", id, got, sequence)
		}
	}
}

func (c *cluster) verifyOpenTransactions(want []string) {
	listed, err := c.client.ListTransactions(c.ctx, "", false)
	c.must(err)

	var got []string
	for _, transaction := range listed.GetTransactions() {
		got = append(got, transaction.GetTransactionalId())
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		c.t.Errorf("open transactions = %v, want %v", listed.GetTransactions(), want)
	}
}

func (c *cluster) verifyUsers(want *contents) {
	listed, err := c.client.ListUsers(c.ctx)
	c.must(err)
	if len(listed.GetUsers()) != len(want.Users) {
		c.t.Errorf("users = %v, want %d", listed.GetUsers(), len(want.Users))
	}

	for _, got := range listed.GetUsers() {
		u := want.Users[got.GetName()]
		if got.GetQuota().GetAppendBytes() != u.AppendBytesQuota || !slices.Equal(got.GetGroups(), u.Groups) {
			c.t.Errorf("user %s = %v, want %+v", got.GetName(), got, u)
		}
	}

	quotas := map[string]float64{}
	for _, quota := range listed.GetClientQuotas() {
		for name, limit := range quota.GetLimits() {
			if quota.ClientId != nil {
				quotas[quota.GetClientId()+" "+name] = limit
			}
		}
	}
	if !maps.Equal(quotas, want.ClientQuotas) {
		c.t.Errorf("quotas by client ID = %v, want %v", quotas, want.ClientQuotas)
	}
}

// verifyPasswords restarts node 1 with authorization enabled, because it otherwise accepts any password.
func (c *cluster) verifyPasswords(want map[string]user) {
	if len(want) == 0 {
		return
	}

	cfg := c.Configs[1]
	cfg.Authorization, cfg.Admins = true, []string{"User:admin"}
	c.Configs[1] = cfg
	c.Stop(1)
	c.Start(1)

	for name, u := range want {
		for password, isValid := range map[string]bool{u.Password: true, "wrong password": false} {
			cl := c.openClient(client.Config{User: name, Password: password})
			if _, err := cl.Describe(c.ctx, "plain", false); (err == nil) != isValid {
				c.t.Errorf("Describe() as %s with the password %q = %v", name, password, err)
			}
		}
	}
}

func (c *cluster) verifyACLs(want []string) {
	acls, err := c.client.ListRules(c.ctx, "")
	c.must(err)

	var got []string
	for _, acl := range acls {
		got = append(got, describeACL(acl))
	}
	slices.Sort(got)
	if want := slices.Sorted(slices.Values(want)); !slices.Equal(got, want) {
		c.t.Errorf("ACLs = %q, want %q", got, want)
	}
}

// describeACL returns text such as "allow User:ada read topic:orders* 10.0.0.1".
func describeACL(acl *multiraftv1.AccessRule) string {
	permission, pattern := "allow", acl.GetName()
	if acl.GetDeny() {
		permission = "deny"
	}
	if acl.GetPrefixed() {
		pattern += "*"
	}

	text := fmt.Sprintf("%s %s %s %s:%s %s",
		permission, acl.GetPrincipal(), acl.GetOperation(), acl.GetKind(), pattern, cmp.Or(acl.GetHost(), "*"))
	if acl.GetNeverMatches() != "" {
		text += neverMatches
	}
	return text
}

func (c *cluster) verifyQueue(want *queue) {
	if want == nil {
		return
	}

	described, err := c.client.Queues().Describe(c.ctx, queueName)
	c.must(err)
	partitions := described.GetPartitions()
	if len(partitions) != 1 || (queue{partitions[0].GetWaiting(), partitions[0].GetDead()}) != *want {
		c.t.Errorf("partitions of the queue = %v, want one with %+v", partitions, *want)
	}
}
