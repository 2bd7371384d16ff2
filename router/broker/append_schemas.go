package broker

import (
	"context"
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/reason"
)

const (
	// kafkaSchemaWaitMax is how long a Kafka append waits for the schema registry. It covers an
	// election, because an error would let the producer's later batches overtake this one.
	kafkaSchemaWaitMax = 10 * time.Second
	// grpcSchemaWaitMax is lower, because a gRPC producer keeps its order when it retries.
	grpcSchemaWaitMax = 500 * time.Millisecond
)

// appendSource is the request or stream that an append belongs to.
type appendSource interface {
	// schemaWaitMax returns how long the append may wait for the schema registry.
	schemaWaitMax() time.Duration
	// beforeWait releases what other appends need, because this one is about to block.
	beforeWait()
}

// unaryCall is the appendSource of an append that has a request of its own.
type unaryCall struct{}

func (unaryCall) schemaWaitMax() time.Duration { return grpcSchemaWaitMax }
func (unaryCall) beforeWait()                  {}

func (g *AppendGroup) beforeWait() { g.sendAdmitted() }

func (g *AppendGroup) schemaWaitMax() time.Duration {
	if g.admissionDeadline.IsZero() {
		return kafkaSchemaWaitMax
	}
	return min(kafkaSchemaWaitMax, time.Until(g.admissionDeadline))
}

func (p *AppendPipeline) schemaWaitMax() time.Duration { return grpcSchemaWaitMax }

func (p *AppendPipeline) beforeWait() {
	p.hasWaited = true
	if p.BeforeWait != nil {
		p.BeforeWait()
	}
}

// checkSchemas applies a topic's schema validation to an uncompressed batch.
func (s *Appender) checkSchemas(
	ctx context.Context, it *multiraftv1.AppendItem, batch []byte, rules topicsetting.SchemaRules, source appendSource,
) error {
	t, _ := s.deps.Backend.Table().Meta.Topic(it.GetTopicId())

	// A restore or a mirror can copy a record before its schema. Its user could also turn the
	// validation off.
	if it.GetKeepOffsets() || it.GetKeepTimestamps() &&
		s.deps.Config.Authorizer.Allows(ctx, acl.AlterConfigs, acl.Resource{Kind: acl.Topic, Name: t.GetName()}) {
		return nil
	}

	if s.deps.Config.ValidateSchemas == nil {
		return reason.Errorf(reason.InvalidBatch, "topic %s validates schemas, but this server has no schema registry",
			t.GetName())
	}

	result, err := s.deps.Config.ValidateSchemas(ctx, t.GetName(), rules, batch, source.schemaWaitMax(),
		source.beforeWait)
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
	case errors.Is(err, topicsetting.ErrValidationTooSlow):
		return reason.Errorf(reason.BatchTooLarge, "%v; send smaller batches, or simplify the schema", err)
	case err != nil:
		return reason.Errorf(reason.Overloaded, "cannot validate the records for topic %s yet: %v", t.GetName(), err)
	}
	return nil
}

func invalidRecordsError(violations []topicsetting.Violation) error {
	first := violations[0]
	invalid := reason.Errorf(reason.InvalidBatch, "%v", first)
	invalid.Metadata = map[string]string{
		topicsetting.CauseKey: first.Cause.String(),
		topicsetting.PartKey:  first.Part.String(),
	}
	for _, v := range violations {
		invalid.InvalidRecordIndexes = append(invalid.InvalidRecordIndexes, v.RecordIndex)
		invalid.InvalidRecordMessages = append(invalid.InvalidRecordMessages, v.String())
	}
	return invalid
}
