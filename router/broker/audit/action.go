package audit

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/settings"
)

// These are operation names in the audit log. External programs match them, so they must not
// change. A name that is used only once is in its row in package rpcs instead.
const (
	CreateTopic     = "create-topic"
	AutoCreateTopic = "auto-create-topic"
	AlterTopic      = "alter-topic"
	AddPartitions   = "add-partitions"
	DeleteTopic     = "delete-topic"
	BlockAutoCreate = "block-auto-create"
	DeleteRecords   = "delete-records"
	MovePartition   = "move-partition"
	CancelMove      = "cancel-move"
	TransferLeader  = "transfer-leader"
	DropCorruptPack = "drop-corrupt-pack"
	DrainNode       = "drain-node"
	CancelDrain     = "cancel-drain"
	// AlterConfigs changes the configs of a Kafka resource other than a topic.
	AlterConfigs      = "alter-configs"
	ResetOffsets      = "reset-offsets"
	DeleteOffsets     = "delete-offsets"
	DeleteGroup       = "delete-group"
	AlterQueue        = "alter-queue"
	ResetQueue        = "reset-queue"
	DeleteQueue       = "delete-queue"
	AbortTransaction  = "abort-transaction"
	CreateUser        = "create-user"
	SetPassword       = "set-password"
	SetQuota          = "set-quota"
	SetGroups         = "set-groups"
	AddACL            = "add-acl"
	RemoveACL         = "remove-acl"
	SetAuthentication = "set-authentication"
	SetAuthorization  = "set-authorization"
)

// ClusterTarget is the audit target of an action that affects the whole cluster.
const ClusterTarget = "cluster"

// TopicTarget returns the audit target for a topic, such as "topic:orders". ACLs use the same
// notation.
func TopicTarget(name string) string { return "topic:" + truncateName(name) }

// TopicTargetByID returns the audit target for a topic: "topic:NAME", or "topic-id:ID" if meta does
// not know the topic.
func TopicTargetByID(meta *metadata.State, id uint64) string {
	if t, ok := meta.Known(id); ok {
		return TopicTarget(t.GetName())
	}
	return fmt.Sprint("topic-id:", id)
}

// PartitionTarget returns the audit target for a partition, such as "topic:orders/3". The topic
// argument is a result of TopicTarget or TopicTargetByID.
func PartitionTarget[N int32 | uint32](topic string, number N) string {
	return fmt.Sprintf("%s/%d", topic, number)
}

// ConsumerGroupTarget returns the audit target for a consumer group, such as "group:billing". ACLs
// use the same notation.
func ConsumerGroupTarget(name string) string { return "group:" + truncateName(name) }

// TransactionalIDTarget returns the audit target for a transactional ID, such as
// "transactional-id:app". ACLs use the same notation.
func TransactionalIDTarget(id string) string { return "transactional-id:" + truncateName(id) }

// UserTarget returns the audit target for a user, such as "user:alice".
func UserTarget(name string) string { return "user:" + truncateName(name) }

// ACLTarget returns the audit target for an ACL: "acl:" followed by the ACL's text.
func ACLTarget(r acl.Rule) string { return "acl:" + r.String() }

// nameBytesMax limits the length of a name in an audit target, because one request can repeat a
// name in many log lines. Every valid name fits within this limit.
const nameBytesMax = 1024

func truncateName(name string) string {
	if len(name) <= nameBytesMax {
		return name
	}
	return name[:nameBytesMax] + "..."
}

// NodeTarget returns the audit target for a node, such as "node:3".
func NodeTarget(id uint64) string { return fmt.Sprint("node:", id) }

// Action describes one administrative action. It must not contain passwords, keys, data directory
// IDs or record contents.
type Action struct {
	Operation, Target string
	details           []string // each has the form NAME=VALUE
}

// NewAction returns an audited action that has an operation and a target, but no further details.
func NewAction(operation, target string) Action { return Action{Operation: operation, Target: target} }

// WithDetail returns a copy of the action with the added detail name=value. It quotes the name or
// value if necessary, so that a reader of the log cannot mistake it for several details.
func (a Action) WithDetail(name string, value any) Action {
	a.details = append(slices.Clip(a.details), quoteIfNeeded(name)+"="+quoteIfNeeded(fmt.Sprint(value)))
	return a
}

// WithFlag adds the detail name=true if isSet is true.
func (a Action) WithFlag(name string, isSet bool) Action {
	if isSet {
		return a.WithDetail(name, true)
	}
	return a
}

// WithTopic adds a topic to the action's details. The argument is a result of TopicTarget or
// TopicTargetByID, such as "topic:orders", which becomes the detail topic=orders.
func (a Action) WithTopic(topic string) Action {
	kind, name, _ := strings.Cut(topic, ":")
	return a.WithDetail(kind, name)
}

// WithSetting adds a Kafka config to the action's details. A nil value is logged as "(default)".
// Only the values of known topic and queue configs are logged, because other configs may hold
// secrets, such as ssl.key.password. To bound the length of the line, nothing is added once the
// action has more than metadata.SettingsMax details.
func (a Action) WithSetting(name string, value *string) Action {
	switch _, isTopicSetting := settings.FindByName(name); {
	case len(a.details) > metadata.SettingsMax:
		return a
	case value == nil:
		return a.WithDetail(name, "(default)")
	case !isTopicSetting && settings.CheckDefaultName(name) != nil && share.CheckConfigName(name) != nil:
		return a.WithDetail(name, "(hidden)")
	}
	return a.WithDetail(name, *value)
}

func quoteIfNeeded(text string) string {
	if text == "" ||
		strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' || r == '"' || r == '=' }) {
		return strconv.Quote(text)
	}
	return text
}

// JoinWithCommas joins items with commas, for use as the value of one Action detail.
func JoinWithCommas[T any](items []T) string {
	texts := make([]string, len(items))
	for i, item := range items {
		texts[i] = fmt.Sprint(item)
	}
	return strings.Join(texts, ",")
}

func (a Action) toAuditEvent(who access.Caller, decision access.Decision, why error) access.Event {
	return access.Event{Who: who, Act: a.Operation + " " + a.Target, Decision: decision, Why: why,
		Operation: a.Operation, Target: a.Target, Details: strings.Join(a.details, " ")}
}
