package clusters

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/copyplan"
	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/convert"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/router/settings"
)

// These errors keep a partition or a topic from being copied. Diagnose returns their remedies.
var (
	ErrExtraPartitions    = errors.New("the topic has more partitions here than at the source")
	ErrTopicExists        = errors.New("this cluster already has a topic of that name")
	errNoCommonRecord     = errors.New("the source no longer has any of the last records of the partition")
	ErrOpenTransaction    = errors.New("the topic has an open transaction in this cluster")
	ErrLocalTopicReplaced = errors.New("the topic was deleted and created again in this cluster")
	errQueueExists        = errors.New("this cluster has a queue of that name, which reads other topics")
	errSourceTransaction  = errors.New("the source has an open transaction there")
)

// TemporaryErrorPeriod is how long an error must last before it is reported, unless it is known to
// be permanent. Leader changes and restarts in either cluster take less time.
const TemporaryErrorPeriod = 30 * time.Second

// Diagnosis describes how the copier treats an error. It retries after every error.
type Diagnosis struct {
	Advice safety.Remedy
	// NeedsOperator is true if the error, once reported, will not end by itself.
	NeedsOperator bool
	ReportAfter   time.Duration
}

// Diagnose returns the remedy for an error of either cluster, and when to report the error.
func Diagnose(err error) Diagnosis {
	is := func(targets ...error) bool {
		return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
	}
	permanent := func(advice safety.Remedy) Diagnosis { return Diagnosis{Advice: advice, NeedsOperator: true} }
	// A broker with stale metadata can cause these errors for a moment.
	ifLasting := func(advice safety.Remedy) Diagnosis { return Diagnosis{advice, true, TemporaryErrorPeriod} }
	_, isInvalidSetting := errors.AsType[*settings.InvalidSettingError](err)

	switch {
	case is(copyplan.ErrRefused, errQueueExists):
		return permanent(safety.FixCause)
	case IsDiverged(err), is(errNoCommonRecord):
		return permanent(safety.Resync)
	case is(convert.ErrSourceBehind, ErrExtraPartitions):
		return ifLasting(safety.Resync)
	case is(source.ErrTopicRecreated):
		return ifLasting(safety.ResyncOrKeep)
	case is(source.ErrTopicDeleted):
		return ifLasting(safety.KeepOrDelete)
	case is(source.ErrOtherCluster):
		return permanent(safety.CheckSource)
	case is(ErrTopicExists):
		return permanent(safety.FollowAgain)
	case is(ErrOpenTransaction):
		return permanent(safety.EndLocalTransaction)
	case is(errSourceTransaction):
		return Diagnosis{Advice: safety.EndTransaction, ReportAfter: TemporaryErrorPeriod}
	case is(client.RecordTooLarge, recordbatch.ErrRecordTooLarge):
		return permanent(safety.RaiseLimitOrSkip)
	case is(source.ErrResponseRejected):
		return ifLasting(safety.SkipRecords)
	case source.NeedsSkip(err):
		return permanent(safety.SkipRecords)
	case isInvalidSetting, is(client.InvalidArgument, client.InvalidBatch):
		return ifLasting(safety.ChangeSource)
	case is(kerr.TopicAuthorizationFailed):
		return permanent(safety.GrantAtSource)
	case is(client.NotAllowed):
		return permanent(safety.GrantHere)
	case is(client.UpgradeIncomplete):
		return permanent(safety.Finalize)
	}
	return Diagnosis{Advice: safety.FixCause, ReportAfter: TemporaryErrorPeriod}
}

// RiskOfError returns the obstacle that an error is for the named topic or consumer group.
func RiskOfError(what, name string, err error) safety.Risk {
	d := Diagnose(err)
	r := safety.Risk{Severity: safety.Pending, What: what, Why: err.Error(), Try: d.Advice.For(name), Err: err}
	if d.NeedsOperator {
		r.Severity = safety.Blocker
	}
	return r
}

// IsDiverged reports whether err is or wraps a convert.DivergedError.
func IsDiverged(err error) bool {
	_, ok := errors.AsType[*convert.DivergedError](err)
	return ok
}

// RisksOfPromotedSource interprets the error in finding the source of a promoted topic. Deleting the
// source topic is the last step of a migration.
func RisksOfPromotedSource(t *multiraftv1.MirroredTopic, err error) safety.Risks {
	switch {
	case err == nil || errors.Is(err, source.ErrTopicDeleted):
		return nil
	case errors.Is(err, source.ErrTopicRecreated):
		return safety.Risks{safety.WrittenAfterPromotion(t.GetName(),
			"the source topic was created again, perhaps by a client that has not moved")}
	}
	return safety.Risks{RiskOfError("promoted topic "+t.GetName()+" cannot be checked", t.GetName(), err)}
}
