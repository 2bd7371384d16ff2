package remote

import (
	"github.com/multiraftd/multiraftd/internal/remoteformat"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// describeCluster returns the catalog without its time.
func (m *Monitor) describeCluster(meta *metadata.State) *remoteformat.Catalog {
	return &remoteformat.Catalog{
		Cluster: m.storage.Cluster, Recovery: m.storage.Recovery, Topics: catalogTopics(meta),
		Access: catalogAccess(meta, m.deps.Config.Authorizer.On()), Defaults: meta.ClusterDefaults(),
	}
}

func catalogTopics(meta *metadata.State) (topics []remoteformat.Topic) {
	queues := catalogQueues(meta)
	for t := range meta.Topics() {
		config := t.GetConfig()
		if !config.GetWasTiered() {
			continue
		}

		settings := map[string]string{}
		for _, s := range config.GetSettings() {
			settings[s.GetName()] = s.GetValue()
		}
		topics = append(topics, remoteformat.Topic{
			Name: t.GetName(), ID: t.GetTopicId(), Partitions: len(t.GetPartitions()), Replicas: t.GetReplicas(),
			RetentionMillis: config.GetRetentionMs(), RetentionBytes: config.GetRetentionBytes(), Settings: settings,
			Queues: queues[t.GetTopicId()],
		})
	}
	return topics
}

// catalogQueues returns the queues by topic ID.
func catalogQueues(meta *metadata.State) map[uint64][]remoteformat.Queue {
	queues := map[uint64][]remoteformat.Queue{}
	for _, g := range meta.ShareGroups() {
		for _, t := range meta.SubscribedTopics(g) {
			id := t.GetTopicId()
			queues[id] = append(queues[id], remoteformat.Queue{
				Name: g.GetName(), Settings: g.GetSettings(),
				ConsumersOnly: g.IsConsumersOnly(id), DeadLettersUnapproved: g.MustCheckDeadLetterReaders(id),
			})
		}
	}
	return queues
}

// catalogAccess has all ACLs, because the readers of a topic also need those of their consumer groups.
func catalogAccess(meta *metadata.State, isEnforced bool) *remoteformat.Access {
	a := meta.Access()
	access := &remoteformat.Access{
		Authorization: isEnforced, AuthenticationRequired: a.AuthenticationRequired(),
		Preparing: !isEnforced && a.Preparing(), StrictACLs: meta.Version().Has(raftcore.FeatureStrictACLs),
	}

	for _, r := range a.Rules().List() {
		rule := remoteformat.Rule{
			Principal: r.Principal, Operation: r.Operation.String(), Kind: r.Kind.String(),
			Prefixed: r.Prefixed, Deny: r.Deny, HostIsRange: r.HostRange.IsSet(),
		}
		if r.Kind != acl.Cluster {
			rule.Name = r.Name
		}
		if r.Host != acl.AnyHost {
			rule.Host = r.Host
		}
		access.Rules = append(access.Rules, rule)
	}

	for _, u := range a.Users() {
		if len(u.GetGroups()) > 0 {
			access.Users = append(access.Users, remoteformat.User{Name: u.GetName(), Groups: u.GetGroups()})
		}
	}
	return access
}
