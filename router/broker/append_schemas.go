package broker

import (
	"context"
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/internal/schemarules"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/reason"
)

const (
	// kafkaSchemaWaitMax is how long a Kafka append waits for the schema registry. It covers an
	// election, because an error would let the producer's later batches overtake this one.
	kafkaSchemaWaitMax = 10 * time.Second
	// grpcSchemaWaitMax is lower, because the stream's earlier appends are sent only after the wait.
	grpcSchemaWaitMax = 500 * time.Millisecond
)

// checkSchemas applies a topic's schema validation to an uncompressed batch. group is nil unless the
// append comes from a Kafka client.
func (s *Appender) checkSchemas(
	ctx context.Context, it *multiraftv1.AppendItem, batch []byte, rules schemarules.Rules, group *AppendGroup,
) error {
	t, _ := s.deps.Backend.Table().Meta.Topic(it.GetTopicId())

	// A restore or a mirror can copy a record before its schema. Its user could also turn the
	// validation off.
	if it.GetKeepOffsets() || it.GetKeepTimestamps() &&
		s.deps.Config.AccessGate.Allows(ctx, acl.AlterConfigs, acl.Resource{Kind: acl.Topic, Name: t.GetName()}) {
		return nil
	}

	if s.deps.Config.ValidateSchemas == nil {
		return reason.Errorf(reason.InvalidBatch, "topic %s validates schemas, but this server has no schema registry",
			t.GetName())
	}

	waitMax, beforeWait := grpcSchemaWaitMax, func() {}
	if group != nil {
		waitMax, beforeWait = kafkaSchemaWaitMax, group.sendAdmitted
		if !group.admissionDeadline.IsZero() {
			waitMax = min(waitMax, time.Until(group.admissionDeadline))
		}
	}

	result, err := s.deps.Config.ValidateSchemas(ctx, t.GetName(), rules, batch, waitMax, beforeWait)
	if len(result.Violations) > 0 {
		caller, _ := access.CallerFromContext(ctx) // an in-process caller may have no identity
		s.deps.InvalidRecords.Add(t, rules.OnlyReports, caller, &result)
	}

	switch {
	case err != nil && rules.OnlyReports:
		s.deps.InvalidRecords.AddUncheckedBatch(t)
		return nil
	case len(result.Violations) > 0 && !rules.OnlyReports:
		return invalidRecordsError(result.Violations)
	case errors.Is(err, schemarules.ErrTooSlow):
		return reason.Errorf(reason.BatchTooLarge, "%v; send smaller batches, or simplify the schema", err)
	case err != nil:
		return reason.Errorf(reason.Overloaded, "cannot validate the records for topic %s yet: %v", t.GetName(), err)
	}
	return nil
}

func invalidRecordsError(violations []schemarules.Violation) error {
	first := violations[0]
	invalid := reason.Errorf(reason.InvalidBatch, "%v", first)
	invalid.Metadata = map[string]string{
		schemarules.CauseKey: first.Cause.String(),
		schemarules.PartKey:  first.Part.String(),
	}
	for _, v := range violations {
		invalid.InvalidRecordIndexes = append(invalid.InvalidRecordIndexes, v.RecordIndex)
		invalid.InvalidRecordMessages = append(invalid.InvalidRecordMessages, v.String())
	}
	return invalid
}
