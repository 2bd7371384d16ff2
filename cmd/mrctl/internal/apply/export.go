package apply

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/aclspec"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
	"github.com/multiraftd/multiraftd/internal/accessspec"
	"github.com/multiraftd/multiraftd/internal/queuecontrol"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/router/settings"
)

// exporter describes a cluster so that applying the result to it changes nothing.
type exporter struct {
	cluster *clusterState
	file    exportedFile
	// omissions describes what the cluster has and a file cannot express.
	omissions []string
}

func (e *exporter) omitf(format string, args ...any) {
	e.omissions = append(e.omissions, fmt.Sprintf(format, args...))
}

// exportCluster exports everything but the schemas.
func exportCluster(ctx context.Context, c *client.Client) (*exporter, error) {
	cluster, err := readTopics(ctx, c)
	if err != nil {
		return nil, err
	}
	if err := cluster.readUsers(ctx, c); err != nil {
		return nil, err
	}
	if err := cluster.readQueues(ctx, c); err != nil {
		return nil, err
	}

	e := &exporter{cluster: cluster, file: exportedFile{Defaults: toScalars(cluster.defaults)}}
	for _, name := range slices.Sorted(maps.Keys(cluster.topics)) {
		// The nodes and apply create their own topics.
		if t := cluster.topics[name]; !t.GetInternal() && name != RecordTopic && name != registry.Topic {
			e.addTopic(t)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(cluster.queues)) {
		e.addQueue(cluster.queues[name])
	}

	for _, name := range slices.Sorted(maps.Keys(cluster.userGroups)) {
		e.file.UserGroups = append(e.file.UserGroups, e.describePrincipal(kindUserGroup, name))
	}
	for _, name := range slices.Sorted(maps.Keys(cluster.users)) {
		e.addUser(name)
	}
	for _, r := range cluster.inactiveACLs {
		e.omitf("the ACL [%s] is left out, because it never matches: %s", aclspec.FormatLine(r), r.GetNeverMatches())
	}

	for _, entity := range cluster.quotas.Entities() {
		e.addQuota(entity)
	}
	return e, nil
}

func (e *exporter) addTopic(t *multiraftv1.TopicSummary) {
	config := map[string]string{}
	for _, s := range t.GetSettings() {
		config[s.GetName()], _ = liveValue(t, s.GetName())
	}

	// A new topic would otherwise inherit the cluster-wide size limit.
	_, hasDefault := e.cluster.defaults[settings.LogRetentionBytes]
	if limit, isSet := liveValue(t, topicsetting.RetentionBytes); isSet || hasDefault {
		config[topicsetting.RetentionBytes] = limit
	}

	topic := exportedTopic{Name: scalar(t.GetName()), Partitions: t.GetPartitions(), Replicas: t.GetReplicas()}
	stored := liveConfig(t)
	millis := stored.GetRetentionMs()
	if millis == 0 || metadata.CleanupPolicyOf(stored).Delete && millis <= time.Duration(math.MaxInt64).Milliseconds() {
		topic.Retention = scalar(flagvalue.FormatRetentionTime(millis))
		delete(config, topicsetting.RetentionMs)
	} else {
		config[topicsetting.RetentionMs] = formatLimit(millis)
	}

	topic.Config = toScalars(config)
	e.file.Topics = append(e.file.Topics, topic)
}

func (e *exporter) addQueue(q *multiraftv1.Queue) {
	queue := exportedQueue{Name: scalar(q.GetGroup())}
	for _, t := range q.GetTopics() {
		if !t.GetConsumersOnly() {
			queue.Topics = append(queue.Topics, scalar(t.GetName()))
		}
	}
	if len(queue.Topics) == 0 {
		e.omitf("queue %q is left out, because it has no topics except those that Kafka consumers added", q.GetGroup())
		return
	}

	// The defaults of a file differ from those of a queue that a Kafka client has created.
	config := queuecontrol.WithDefaults(q.GetSettings())
	for name := range config { // order does not matter: the settings are independent
		config[name] = effectiveQueueSetting(q, name)
	}

	queue.Config = toScalars(config)
	e.file.Queues = append(e.file.Queues, queue)
}

// addUser lists a stored user under "users", and only the ACLs of any other principal.
func (e *exporter) addUser(name string) {
	live := e.cluster.users[name]
	if live.exists() && (&userSpec{kind: kindUser, name: name}).isStored() {
		user := e.describePrincipal(kindUser, name)
		user.KeepPassword = live.hasPassword()
		e.file.Users = append(e.file.Users, user)
		return
	}

	memberships, acls := split(live.permissions, permission.isMembership)
	if live.hasPassword() || len(memberships) > 0 {
		e.omitf("the password and groups of user %q are left out, because the name is reserved", name)
	}
	for _, p := range acls {
		e.addACL(p, principalOf(kindUser, name))
	}
}

// describePrincipal returns the entry of a user or group. It adds the ACLs that have no short form to "acls".
func (e *exporter) describePrincipal(kind, name string) exportedUser {
	lists := map[string][]scalar{}
	memberships, acls := split(e.cluster.principal(kind, name).permissions, permission.isMembership)
	for _, group := range groupsOf(memberships) {
		lists["memberOf"] = append(lists["memberOf"], scalar(group))
	}

	for _, p := range acls {
		isListed := false
		for _, list := range permissionLists {
			if pattern, ok := strings.CutPrefix(string(p), list.prefix); ok {
				lists[list.key], isListed = append(lists[list.key], scalar(pattern)), true
			}
		}
		if !isListed {
			e.addACL(p, principalOf(kind, name))
		}
	}

	return exportedUser{
		Name: scalar(name), Read: lists["read"], Write: lists["write"], Groups: lists["groups"],
		MemberOf: lists["memberOf"],
	}
}

func (e *exporter) addACL(p permission, principal string) {
	e.file.ACLs = append(e.file.ACLs, scalar(aclspec.FormatLine(p.toACL(principal))))
}

func (e *exporter) addQuota(entity accessspec.Entity) {
	quota := map[string]scalar{}
	addName := func(isSet bool, name, key, eachKey string) {
		if isSet && name == "" {
			quota[eachKey] = "true"
		} else if isSet {
			quota[key] = scalar(name)
		}
	}
	addName(entity.HasUser, entity.User, "user", "eachUser")
	addName(entity.HasClientID, entity.ClientID, "clientId", "eachClient")

	for k := range accessspec.QuotaKeyCount {
		limit := e.cluster.quotas[entity][k]
		if limit == 0 {
			continue
		}

		// The form with a unit may be rounded.
		text, exact := k.FormatLimit(limit), ""
		if parsed, err := flagvalue.ParseQuotaLimit(k, text); err != nil || parsed != limit {
			exact = strconv.FormatFloat(limit, 'f', -1, 64)
		}
		quota[k.String()] = scalar(cmp.Or(exact, text))
	}
	e.file.Quotas = append(e.file.Quotas, quota)
}
