package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/topicdefaults"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/router/settings"
)

// topicHandler creates and deletes topics, and adds partitions. Like Kafka, it first validates all
// topics of a request, and then changes the valid ones.
type topicHandler struct {
	broker         *broker.Direct
	authorizer     *authorizer
	metadataLookup *metadataLookup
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
	errDuplicateTopic = &errorWithKafkaCode{kerr.InvalidRequest.Code, "the request lists the same topic more than once"}
	errZeroTimeout    = &errorWithKafkaCode{kerr.RequestTimedOut.Code, "the request's timeout is 0 or less"}
)

// changeTopics calls change(ctx, i) for each topic i that has no error yet (errs[i] is nil), and
// stores the result in errs[i].
//
// If timeoutMillis is 0 or less, a successful change is reported as REQUEST_TIMED_OUT, as in Kafka.
// The change must still be made, because librdkafka reports that response to the application as a
// success.
func changeTopics(
	ctx context.Context, timeoutMillis int32, errs []error, change func(ctx context.Context, i int) error,
) {
	var onSuccess error
	if timeoutMillis <= 0 {
		timeoutMillis = int32(adminTimeoutFallback.Milliseconds())
		onSuccess = errZeroTimeout
	}

	ctx, cancel := withRequestTimeout(ctx, timeoutMillis)
	defer cancel()

	forEachConcurrently(len(errs), func(i int) {
		if errs[i] == nil {
			errs[i] = mapAdminError(ctx.Err())
		}
		if errs[i] == nil {
			errs[i] = cmp.Or(change(ctx, i), onSuccess)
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

func hasErrorCode(err error, want *kerr.Error) bool {
	code, _ := codeAndMessage(err)
	return code == want.Code
}

// defaultTopicConfig holds the default retention time. It applies to a topic that is created
// without retention settings.
var defaultTopicConfig = &metav1.TopicConfig{RetentionMs: settings.RetentionDefault.Milliseconds()}

func (h *topicHandler) defaultTopicSpec(name string) broker.TopicSpec {
	return broker.TopicSpec{
		Name:              name,
		Partitions:        topicdefaults.PartitionCount,
		ReplicationFactor: h.metadataLookup.defaultReplicationFactor(),
		Retention:         defaultTopicConfig,
	}
}

// requestedTopic is one topic of a CreateTopics request.
type requestedTopic struct {
	spec       broker.TopicSpec
	properties settings.TopicProperties // used to report the topic's effective settings
	id         [16]byte
}

func (h *topicHandler) createTopics(ctx context.Context, req *kmsg.CreateTopicsRequest) kmsg.Response {
	wanted, repeated := deduplicate(req.Topics, func(t kmsg.CreateTopicsRequestTopic) string { return t.Topic })
	topics := make([]requestedTopic, len(wanted))
	errs := make([]error, len(wanted))
	for i, t := range wanted {
		topics[i].spec.Name = t.Topic
		if repeated[t.Topic] {
			errs[i] = errDuplicateTopic
		} else if errs[i] = h.authorizer.authorizeCreateTopic(ctx, t.Topic); errs[i] == nil {
			topics[i], errs[i] = h.validateNewTopic(t)
		}
	}

	if !req.ValidateOnly {
		changeTopics(ctx, req.TimeoutMillis, errs, func(ctx context.Context, i int) error {
			id, err := h.broker.CreateTopicFromSpec(ctx, topics[i].spec)
			topics[i].id = h.metadataLookup.topicUUID(id)
			return mapCreateTopicError(err)
		})
		h.blockAutoCreateOfRejected(ctx, topics, errs)
	}

	resp := kmsg.NewPtrCreateTopicsResponse()
	for i, t := range topics {
		if req.ValidateOnly {
			t.id = uuid.New() // as in Kafka, return a random ID that belongs to no topic
		}
		resp.Topics = append(resp.Topics, h.describeNewTopic(ctx, t, errs[i]))
	}

	return resp
}

func (h *topicHandler) describeNewTopic(
	ctx context.Context, t requestedTopic, err error,
) kmsg.CreateTopicsResponseTopic {
	got := kmsg.NewCreateTopicsResponseTopic()
	got.Topic = t.spec.Name
	got.Configs = []kmsg.CreateTopicsResponseTopicConfig{}
	got.ErrorCode, got.ErrorMessage = codeAndMessage(err)
	if err != nil {
		return got
	}

	got.TopicID = t.id
	if !h.authorizer.accessGate.Allows(ctx, acl.DescribeConfigs, acl.Resource{Kind: acl.Topic, Name: t.spec.Name}) {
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
func (h *topicHandler) validateNewTopic(want kmsg.CreateTopicsRequestTopic) (t requestedTopic, err error) {
	t.spec = h.defaultTopicSpec(want.Topic)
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
	t.properties = h.broker.TopicProperties(defaultTopicConfig, t.spec.ReplicationFactor)
	if placementErr != nil {
		// The requested replication factor may be invalid. Validate the settings against the
		// largest possible one, so that min.insync.replicas does not cause a misleading error.
		t.properties.ReplicationFactor = metadata.ReplicasMax
	}

	t.properties, err = applySettings(t.properties, t.spec.Settings)
	return t, cmp.Or(err, placementErr)
}

// validateNewTopicName returns an error unless a Kafka client may create a topic with this name.
func (h *topicHandler) validateNewTopicName(name string) error {
	meta := h.broker.Table().Meta
	if err := metadata.ValidateTopicName(name); err != nil {
		return &errorWithKafkaCode{kerr.InvalidTopicException.Code, validationErrorText(err)}
	}
	if _, exists := meta.TopicByName(name); exists {
		return &errorWithKafkaCode{kerr.TopicAlreadyExists.Code, "a topic with this name already exists"}
	}

	if name == metadataTopicName || slices.Contains(kafkaInternalTopics, name) {
		return &errorWithKafkaCode{
			kerr.InvalidRequest.Code,
			fmt.Sprintf("cannot create topic %s: the name is reserved for an internal topic of Apache Kafka", name),
		}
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
func (h *topicHandler) resolvePlacement(want kmsg.CreateTopicsRequestTopic, spec *broker.TopicSpec) error {
	switch manual := len(want.ReplicaAssignment) > 0; {
	case manual && (want.NumPartitions != -1 || want.ReplicationFactor != -1):
		return &errorWithKafkaCode{
			kerr.InvalidRequest.Code,
			"a manual replica assignment cannot be combined with a partition count or a replication factor",
		}
	case manual:
		return h.assignNewTopic(want, spec)
	case want.ReplicationFactor == 0 || want.ReplicationFactor < -1:
		return &errorWithKafkaCode{
			kerr.InvalidReplicationFactor.Code,
			fmt.Sprintf("the replication factor is %d, but must be positive, or -1 for the default",
				want.ReplicationFactor),
		}
	case spec.Partitions < 1 || spec.Partitions > metadata.PartitionsMax:
		return &errorWithKafkaCode{
			kerr.InvalidPartitions.Code,
			fmt.Sprintf("the partition count is %d, but must be 1 to %d, or -1 for the default",
				want.NumPartitions, metadata.PartitionsMax),
		}
	}
	return h.checkEnoughNodes(spec.ReplicationFactor)
}

// checkEnoughNodes returns an error unless the cluster can place a partition with this many
// replicas. As in Kafka, a node that is down still counts.
func (h *topicHandler) checkEnoughNodes(replicationFactor uint32) error {
	var nodes uint32
	for _, n := range h.broker.Table().Meta.Nodes() {
		if n.GetState() != metav1.NodeState_NODE_STATE_DRAINING {
			nodes++
		}
	}

	if replicationFactor > min(nodes, metadata.ReplicasMax) {
		return &errorWithKafkaCode{
			kerr.InvalidReplicationFactor.Code,
			fmt.Sprintf("the replication factor is %d, but cannot exceed %d or the number of nodes that accept "+
				"replicas, which is %d", replicationFactor, metadata.ReplicasMax, nodes),
		}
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
		return &errorWithKafkaCode{kerr.TopicAlreadyExists.Code, err.Error()}
	case failure.Reason == reason.NotEnoughNodes:
		return &errorWithKafkaCode{kerr.InvalidReplicationFactor.Code, err.Error()}
	// The metadata leader validates the settings again, and may reject settings that this node
	// accepted.
	case failure.InvalidFieldName == "settings", failure.Reason == reason.UpgradeIncomplete:
		return invalidConfigError("%v", err)
	case failure.Reason == reason.InvalidArgument:
		return &errorWithKafkaCode{kerr.PolicyViolation.Code, err.Error()}
	}
	return mapAdminError(err)
}

// blockAutoCreateOfRejected bans the auto-creation of each topic that CreateTopics rejected with
// INVALID_CONFIG. Otherwise a producer could auto-create the topic with the default settings. The
// bans, called blocks, are stored in the cluster metadata.
//
// A client must receive INVALID_CONFIG only after the block is stored. If storing fails, each
// INVALID_CONFIG in errs is therefore replaced with a retriable error. If the cluster version does
// not support blocks, errs stays unchanged.
func (h *topicHandler) blockAutoCreateOfRejected(ctx context.Context, topics []requestedTopic, errs []error) {
	var blocks []*metav1.AutoCreateBlock
	for i, err := range errs {
		if hasErrorCode(err, kerr.InvalidConfig) {
			blocks = append(blocks, &metav1.AutoCreateBlock{Name: topics[i].spec.Name, Reason: err.Error()})
		}
	}

	before := h.broker.Table().Meta.AutoCreateBlocks()
	// Block the auto-creation even if the client has timed out or disconnected.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), autoCreateTimeout)
	defer cancel()

	overflowed, blockErr := h.broker.BlockAutoCreate(ctx, blocks)
	switch {
	case blockErr == nil:
		for _, b := range blocks {
			if !before.Blocks(b.GetName()) {
				h.logger.Warn("blocked auto-creation of a topic whose settings were rejected; "+
					"create the topic or run mrctl topic unblock", "topic", b.GetName(),
					"why", fmt.Sprintf("%.*s", metadata.AutoCreateBlockReasonBytesMax, b.GetReason()))
			}
		}

		if overflowed && !before.Overflowed {
			h.logger.Warn("blocked auto-creation of all topics, because the list of blocked names is full; " +
				"see mrctl cluster health")
		}
	case reason.FromError(blockErr) == reason.UpgradeIncomplete:
		h.logger.Warn("cannot block auto-creation of topics whose settings were rejected",
			"first_topic", blocks[0].GetName(), "why", blockErr)
	default:
		code, _ := codeAndMessage(mapAdminError(blockErr))
		for i, err := range errs {
			if hasErrorCode(err, kerr.InvalidConfig) {
				errs[i] = &errorWithKafkaCode{
					code,
					fmt.Sprintf("%v; blocking the auto-creation of the topic failed: %v", err, blockErr),
				}
			}
		}
	}
}

// autoCreateTopic creates a topic with the default settings on first use, if the caller may create
// it. If another client creates the topic first, autoCreateTopic returns that topic.
//
// The returned error goes into a Metadata response, where clients treat most codes as fatal. Unless
// access is denied or the name is invalid, the error therefore has one of two retriable codes:
// UNKNOWN_TOPIC_OR_PARTITION if the cluster refuses to create the topic, and LEADER_NOT_AVAILABLE
// if a retry may succeed.
func (h *topicHandler) autoCreateTopic(ctx context.Context, name string) (*metav1.Topic, error) {
	if err := h.authorizer.authorizeCreateTopic(ctx, name); err != nil {
		return nil, err
	}
	if err := metadata.ValidateTopicName(name); err != nil {
		return nil, &errorWithKafkaCode{kerr.InvalidTopicException.Code, validationErrorText(err)}
	}

	code := kerr.UnknownTopicOrPartition.Code
	// A name is blocked from auto-creation after CreateTopics has rejected its settings. The
	// metadata state machine enforces that too, but checking here saves a Raft proposal per
	// Metadata request.
	if h.validateNewTopicName(name) == nil && !h.broker.Table().Meta.AutoCreateBlocks().Blocks(name) {
		ctx, cancel := context.WithTimeout(ctx, autoCreateTimeout)
		defer cancel()

		spec := h.defaultTopicSpec(name)
		spec.AutoCreate = true
		_, err := h.broker.CreateTopicFromSpec(ctx, spec)
		if err == nil {
			h.logger.Info("auto-created topic for a Kafka client", "topic", name, "partitions", spec.Partitions,
				"replicas", spec.ReplicationFactor, "retention", settings.RetentionDefault)
		} else if reason.FromError(err) != reason.TopicExists {
			h.logger.Warn("cannot auto-create topic for a Kafka client", "topic", name, "why", err)
		}

		if reason.FromError(err) != reason.InvalidArgument {
			code = kerr.LeaderNotAvailable.Code
		}
	}

	if t, exists := h.broker.Table().Meta.TopicByName(name); exists {
		return t, nil
	}
	return nil, &errorWithKafkaCode{code, "the topic was not auto-created"}
}

// topicRef identifies a topic in a DeleteTopics request.
type topicRef struct {
	hasName bool
	name    string
	id      [16]byte
}

func topicRefOf(t kmsg.DeleteTopicsRequestTopic) topicRef {
	if t.Topic == nil {
		return topicRef{id: t.TopicID}
	}
	return topicRef{true, *t.Topic, t.TopicID}
}

func (h *topicHandler) deleteTopics(ctx context.Context, req *kmsg.DeleteTopicsRequest) kmsg.Response {
	for _, name := range req.TopicNames { // versions below 6 use TopicNames
		req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &name})
	}

	wanted, repeated := deduplicate(req.Topics, topicRefOf)
	results := make([]kmsg.DeleteTopicsResponseTopic, len(wanted))
	errs := make([]error, len(wanted))
	foundByName := map[[16]byte]bool{}

	for i, want := range wanted {
		results[i], errs[i] = h.findTopicToDelete(ctx, req, want, repeated[topicRefOf(want)])
		if errs[i] == nil && want.Topic != nil {
			foundByName[results[i].TopicID] = true
		}
	}

	for i, got := range results {
		if _, listedByID := repeated[topicRef{id: got.TopicID}]; listedByID && foundByName[got.TopicID] {
			errs[i] = errDuplicateTopic
		}
	}

	changeTopics(ctx, req.TimeoutMillis, errs, func(ctx context.Context, i int) error {
		err := h.broker.DeleteTopic(ctx, h.metadataLookup.topicIDFromUUID(results[i].TopicID))
		if reason.FromError(err) == reason.UnknownTopic && wanted[i].Topic == nil {
			return &errorWithKafkaCode{kerr.UnknownTopicID.Code, err.Error()}
		}
		return mapAdminError(err)
	})

	resp := kmsg.NewPtrDeleteTopicsResponse()
	for i, got := range results {
		// As in Kafka, a topic that is listed by name and by ID gets a single result.
		if ref := topicRefOf(wanted[i]); ref.hasName || repeated[ref] || !foundByName[ref.id] {
			got.ErrorCode, got.ErrorMessage = codeAndMessage(errs[i])
			resp.Topics = append(resp.Topics, got)
		}
	}

	return resp
}

// findTopicToDelete resolves and authorizes one topic of a DeleteTopics request. The result holds
// both the name and the ID if the topic was found.
func (h *topicHandler) findTopicToDelete(
	ctx context.Context, req *kmsg.DeleteTopicsRequest, want kmsg.DeleteTopicsRequestTopic, repeated bool,
) (kmsg.DeleteTopicsResponseTopic, error) {
	got := kmsg.NewDeleteTopicsResponseTopic()
	got.Topic = want.Topic
	got.TopicID = want.TopicID
	switch {
	case (want.Topic == nil) == (want.TopicID == [16]byte{}):
		return got, &errorWithKafkaCode{kerr.InvalidRequest.Code, "specify either the name or the ID of the topic"}
	case repeated:
		return got, errDuplicateTopic
	}

	t, err := h.authorizer.findTopic(ctx, req, want.Topic, want.TopicID)
	if t != nil {
		got.Topic, got.TopicID = kmsg.StringPtr(t.GetName()), h.metadataLookup.topicUUID(t.GetTopicId())
	}
	return got, mapLookupError(err)
}

// mapLookupError maps the error of a topic lookup in an admin request. If this node's metadata may
// be stale, the result is NOT_CONTROLLER, after which admin clients retry.
func mapLookupError(err error) error {
	if reason.FromError(err) == reason.NoLeader {
		return mapAdminError(err)
	}
	return err
}

// createPartitions increases the partition count of topics.
func (h *topicHandler) createPartitions(ctx context.Context, req *kmsg.CreatePartitionsRequest) kmsg.Response {
	wanted, repeated := deduplicate(req.Topics, func(t kmsg.CreatePartitionsRequestTopic) string { return t.Topic })
	topics := make([]*metav1.Topic, len(wanted))
	errs := make([]error, len(wanted))
	for i, want := range wanted {
		if repeated[want.Topic] {
			errs[i] = errDuplicateTopic
		} else if topics[i], errs[i] = h.authorizer.findTopic(ctx, req, &want.Topic, [16]byte{}); errs[i] != nil {
			errs[i] = mapLookupError(errs[i])
		} else {
			errs[i] = h.validateNewPartitions(topics[i], want)
		}
	}

	if !req.ValidateOnly {
		changeTopics(ctx, req.TimeoutMillis, errs, func(ctx context.Context, i int) error {
			nodes := assignmentsOfAddedPartitions(wanted[i])
			return mapAddPartitionsError(h.broker.AddAssignedPartitions(ctx, topics[i], uint32(wanted[i].Count), nodes))
		})
	}

	resp := kmsg.NewPtrCreatePartitionsResponse()
	for i, want := range wanted {
		got := kmsg.NewCreatePartitionsResponseTopic()
		got.Topic = want.Topic
		got.ErrorCode, got.ErrorMessage = codeAndMessage(errs[i])
		resp.Topics = append(resp.Topics, got)
	}

	return resp
}

func (h *topicHandler) validateNewPartitions(t *metav1.Topic, want kmsg.CreatePartitionsRequestTopic) error {
	switch have := len(t.GetPartitions()); {
	case int(want.Count) <= have:
		return &errorWithKafkaCode{
			kerr.InvalidPartitions.Code,
			fmt.Sprintf("cannot set the partition count to %d: the topic already has %d partitions, "+
				"and the count can only be increased", want.Count, have),
		}
	case want.Count > metadata.PartitionsMax, len(want.Assignment) > metadata.PartitionsMax:
		return errTooManyPartitions
	case len(want.Assignment) > 0:
		return h.validateAssignments(t, uint32(want.Count), assignmentsOfAddedPartitions(want))
	}
	return h.checkEnoughNodes(t.GetReplicas())
}

func mapAddPartitionsError(err error) error {
	if isAssignmentRejected(err) {
		return invalidAssignmentError(err)
	}

	switch reason.FromError(err) {
	// Another request added partitions first, or the cluster would have too many partitions.
	case reason.InvalidArgument:
		return &errorWithKafkaCode{kerr.InvalidPartitions.Code, err.Error()}
	case reason.NotEnoughNodes:
		return &errorWithKafkaCode{kerr.InvalidReplicationFactor.Code, err.Error()}
	}

	return mapAdminError(err)
}
