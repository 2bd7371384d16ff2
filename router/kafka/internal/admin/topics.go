package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"
	"uuid"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/async"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/broker/admin"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/router/settings"
)

// TopicHandler creates and deletes topics, and adds partitions. Like Kafka, it first validates all
// topics of a request, and then changes the valid ones.
type TopicHandler struct {
	broker         *broker.Local
	authorizer     *handler.Authorizer
	metadataLookup *handler.MetadataLookup
	logger         *slog.Logger
}

const (
	adminTimeoutMax   = 30 * time.Second
	autoCreateTimeout = 5 * time.Second
	// adminTimeoutFallback is how long the node works on an admin request whose own timeout is 0
	// or less.
	adminTimeoutFallback = 5 * time.Second
)

var (
	errDuplicateTopic = handler.NewError(kerr.InvalidRequest.Code, "the request lists the same topic more than once")
	errZeroTimeout    = handler.NewError(kerr.RequestTimedOut.Code, "the request's timeout is 0 or less")
)

// changeTopics calls change(ctx, i) for each topic i that has no error yet (errs[i] is nil), and
// stores the result in errs[i].
//
// If timeoutMillis is 0 or less, a successful change is reported as REQUEST_TIMED_OUT, as in Kafka.
// The change must still be made, because librdkafka reports that response to the application as a
// success.
func changeTopics(
	ctx context.Context, throttle *mutationThrottle, timeoutMillis int32, errs []error,
	change func(ctx context.Context, i int) error,
) {
	var onSuccess error
	if timeoutMillis <= 0 {
		timeoutMillis = int32(adminTimeoutFallback.Milliseconds())
		onSuccess = errZeroTimeout
	}

	ctx, cancel := withRequestTimeout(ctx, timeoutMillis)
	defer cancel()

	async.ForEach(ConcurrentChangesMax, len(errs), func(i int) {
		if errs[i] == nil {
			errs[i] = mapAdminError(ctx.Err())
		}
		if errs[i] == nil {
			errs[i] = cmp.Or(throttle.run(ctx, func() error { return change(ctx, i) }), onSuccess)
		}
	})
}

// deduplicate returns the first item for each key, and the set of keys that occur more than once.
func deduplicate[T any, K comparable](items []T, key func(T) K) (unique []T, repeated map[K]bool) {
	repeated = map[K]bool{}
	for _, item := range items {
		_, seen := repeated[key(item)]
		repeated[key(item)] = seen
		if !seen {
			unique = append(unique, item)
		}
	}
	return unique, repeated
}

func (h *TopicHandler) defaultTopicSpec(name string, defaults settings.ClusterDefaults) admin.TopicSpec {
	return admin.TopicSpec{
		Name:              name,
		Partitions:        defaults.PartitionCount(),
		ReplicationFactor: defaults.ReplicationFactor(len(h.broker.Table().Meta.Nodes())),
		Retention:         defaults.KafkaTopicConfig(),
	}
}

// requestedTopic is one topic of a CreateTopics request.
type requestedTopic struct {
	spec       admin.TopicSpec
	properties settings.TopicProperties // used to report the topic's effective settings
	id         [16]byte
}

// CreateTopics serves the CreateTopics request.
func (h *TopicHandler) CreateTopics(ctx context.Context, req *kmsg.CreateTopicsRequest) kmsg.Response {
	wanted, repeated := deduplicate(req.Topics, func(t kmsg.CreateTopicsRequestTopic) string { return t.Topic })
	topics := make([]requestedTopic, len(wanted))
	errs := make([]error, len(wanted))
	defaults, defaultsErr := h.broker.CurrentDefaults(ctx)
	for i, t := range wanted {
		topics[i].spec.Name = t.Topic
		if repeated[t.Topic] {
			errs[i] = errDuplicateTopic
		} else if defaultsErr != nil {
			errs[i] = mapCreateTopicError(defaultsErr)
		} else if errs[i] = h.authorizer.AuthorizeCreateTopic(ctx, t.Topic); errs[i] == nil {
			topics[i], errs[i] = h.validateNewTopic(t, defaults)
		}
	}

	throttle := newMutationThrottle(req)
	if !req.ValidateOnly {
		changeTopics(ctx, throttle, req.TimeoutMillis, errs, func(ctx context.Context, i int) error {
			id, err := h.broker.CreateTopicFromSpec(ctx, topics[i].spec)
			topics[i].id = h.metadataLookup.TopicUUID(id)
			if created, ok := h.broker.Table().Meta.Topic(id); ok {
				topics[i].spec.ReplicationFactor = created.GetReplicas()
			}
			return mapCreateTopicError(err)
		})
		h.blockAutoCreateOfRejected(ctx, topics, errs)
	}

	resp := kmsg.NewPtrCreateTopicsResponse()
	resp.ThrottleMillis = throttle.millis()
	for i, t := range topics {
		if req.ValidateOnly {
			t.id = uuid.New() // as in Kafka, return a random ID that belongs to no topic
		}
		resp.Topics = append(resp.Topics, h.describeNewTopic(ctx, t, errs[i]))
	}

	return resp
}

func (h *TopicHandler) describeNewTopic(
	ctx context.Context, t requestedTopic, err error,
) kmsg.CreateTopicsResponseTopic {
	got := kmsg.NewCreateTopicsResponseTopic()
	got.Topic = t.spec.Name
	got.Configs = []kmsg.CreateTopicsResponseTopicConfig{}
	got.ErrorCode, got.ErrorMessage = handler.CodeWithMessage(err)
	if err != nil {
		return got
	}

	got.TopicID = t.id
	if !h.authorizer.Access.Allows(ctx, acl.DescribeConfigs, acl.Resource{Kind: acl.Topic, Name: t.spec.Name}) {
		got.ConfigErrorCode = kerr.TopicAuthorizationFailed.Code
		return got
	}

	got.NumPartitions = int32(t.spec.Partitions)
	got.ReplicationFactor = int16(t.spec.ReplicationFactor)
	got.Configs = createdTopicConfigs(t.properties)
	return got
}

// validateNewTopic checks one topic of a CreateTopics request and fills in the defaults. It checks
// in Kafka's order: the name, the settings, the replication factor and the partition count.
func (h *TopicHandler) validateNewTopic(
	want kmsg.CreateTopicsRequestTopic, defaults settings.ClusterDefaults,
) (t requestedTopic, err error) {
	t.spec = h.defaultTopicSpec(want.Topic, defaults)
	if err := h.validateNewTopicName(want.Topic); err != nil {
		return t, err
	}
	if want.NumPartitions != -1 {
		t.spec.Partitions = uint32(want.NumPartitions)
	}
	if want.ReplicationFactor != -1 {
		t.spec.ReplicationFactor = uint32(want.ReplicationFactor)
	}

	t.spec.Settings = parseNewTopicSettings(want.Configs)
	placementErr := h.resolvePlacement(want, &t.spec)
	if placementErr == nil && len(want.ReplicaAssignment) == 0 {
		t.spec.ReplicationFactor, _ = h.broker.Table().Meta.PlanReplication(want.Topic, t.spec.ReplicationFactor)
	}

	t.properties = h.broker.TopicProperties(t.spec.Retention, t.spec.ReplicationFactor)
	if placementErr != nil {
		// The requested replication factor may be invalid. Validate the settings against the
		// largest possible one, so that min.insync.replicas does not cause a misleading error.
		t.properties.ReplicationFactor = metadata.ReplicasMax
	}

	t.properties, err = applySettings(t.properties, t.spec.Settings)
	t.spec.Retention = t.properties.Config // without the default limits that the cleanup policy ignores
	return t, cmp.Or(err, placementErr)
}

// validateNewTopicName returns an error unless a Kafka client may create a topic with this name.
func (h *TopicHandler) validateNewTopicName(name string) error {
	meta := h.broker.Table().Meta
	if err := metadata.ValidateTopicName(name); err != nil {
		return handler.NewError(kerr.InvalidTopicException.Code, validationErrorText(err))
	}
	if _, exists := meta.TopicByName(name); exists {
		return handler.NewError(kerr.TopicAlreadyExists.Code, "a topic with this name already exists")
	}

	if name == metadataTopicName || slices.Contains(handler.KafkaInternalTopics, name) {
		return handler.NewError(kerr.InvalidRequest.Code,
			fmt.Sprintf("cannot create topic %s: the name is reserved for an internal topic of Apache Kafka", name))
	}

	return nil
}

// validationErrorText returns the text of err for a client. For a metadata.InvalidError, the text
// is only the error's Reason field. For any other error, it is the whole error message.
func validationErrorText(err error) string {
	if invalid, ok := errors.AsType[*metadata.InvalidError](err); ok {
		return invalid.Reason
	}
	return err.Error()
}

// parseNewTopicSettings converts the configs of a new topic. As in Kafka, the last value of a
// repeated name applies. A null value, which Kafka rejects, selects the default.
func parseNewTopicSettings(configs []kmsg.CreateTopicsRequestTopicConfig) []*metav1.TopicSetting {
	var lastFirst []*metav1.TopicSetting
	for _, c := range slices.Backward(configs) {
		if c.Value != nil {
			lastFirst = append(lastFirst, newSetting(c.Name, *c.Value))
		}
	}
	unique, _ := deduplicate(lastFirst, (*metav1.TopicSetting).GetName)
	return unique
}

// resolvePlacement validates the size of a new topic, and applies its replica assignment to spec.
func (h *TopicHandler) resolvePlacement(want kmsg.CreateTopicsRequestTopic, spec *admin.TopicSpec) error {
	switch manual := len(want.ReplicaAssignment) > 0; {
	case manual && (want.NumPartitions != -1 || want.ReplicationFactor != -1):
		return handler.NewError(kerr.InvalidRequest.Code,
			"a manual replica assignment cannot be combined with a partition count or a replication factor")
	case manual:
		return h.assignNewTopic(want, spec)
	case want.ReplicationFactor == 0 || want.ReplicationFactor < -1:
		return handler.NewError(kerr.InvalidReplicationFactor.Code,
			fmt.Sprintf("the replication factor is %d, but must be positive, or -1 for the default",
				want.ReplicationFactor))
	case spec.Partitions < 1 || spec.Partitions > metadata.PartitionsMax:
		return handler.NewError(kerr.InvalidPartitions.Code,
			fmt.Sprintf("the partition count is %d, but must be 1 to %d, or -1 for the default",
				want.NumPartitions, metadata.PartitionsMax))
	}
	return h.checkEnoughNodes(spec.ReplicationFactor)
}

// checkEnoughNodes returns an error unless the cluster can place a partition with this many
// replicas. As in Kafka, a node that is down still counts.
func (h *TopicHandler) checkEnoughNodes(replicationFactor uint32) error {
	var nodes uint32
	for _, n := range h.broker.Table().Meta.Nodes() {
		if n.GetState() != metav1.NodeState_NODE_STATE_DRAINING {
			nodes++
		}
	}

	if replicationFactor > min(nodes, metadata.ReplicasMax) {
		return handler.NewError(kerr.InvalidReplicationFactor.Code,
			fmt.Sprintf("the replication factor is %d, but cannot exceed %d or the number of nodes that accept "+
				"replicas, which is %d", replicationFactor, metadata.ReplicasMax, nodes))
	}

	return nil
}

func mapCreateTopicError(err error) error {
	failure, ok := errors.AsType[*reason.Error](err)
	switch {
	case !ok:
	case isAssignmentRejected(err):
		return invalidAssignmentError(err)
	case failure.Reason == reason.TopicExists:
		return handler.NewError(kerr.TopicAlreadyExists.Code, err.Error())
	case failure.Reason == reason.NotEnoughNodes:
		return handler.NewError(kerr.InvalidReplicationFactor.Code, err.Error())
	// The metadata leader validates the settings again, and may reject settings that this node
	// accepted.
	case failure.InvalidFieldName == "settings":
		return invalidConfigError("%v", err)
	case failure.Reason == reason.InvalidArgument:
		return handler.NewError(kerr.PolicyViolation.Code, err.Error())
	}
	return mapAdminError(err)
}
