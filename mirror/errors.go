package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/quote"
	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/convert"
	"github.com/multiraftd/multiraftd/mirror/source"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/router/settings"
)

var (
	errExtraPartitions    = errors.New("the topic has more partitions here than at the source")
	errTopicExists        = errors.New("this cluster already has a topic of that name")
	errNoCommonRecord     = errors.New("the source no longer has any of the last records of the partition")
	errOpenTransaction    = errors.New("the topic has an open transaction in this cluster")
	errLocalTopicReplaced = errors.New("the topic was deleted and created again in this cluster")
	errSourceTransaction  = errors.New("the source has an open transaction there")
)

// temporaryErrorPeriod is how long an error must last before it is reported, unless it is known to
// be permanent. Leader changes and restarts in either cluster take less time.
const temporaryErrorPeriod = 30 * time.Second

// obstaclesShownMax limits the obstacles in the text of an UnsafeError.
const obstaclesShownMax = 20

// UnsafeError means that no topic was promoted, because of the listed obstacles.
type UnsafeError struct{ Obstacles safety.Risks }

func (e *UnsafeError) Error() string {
	all := slices.Clone(e.Obstacles)
	slices.SortStableFunc(all, func(a, b safety.Risk) int { return int(b.Severity - a.Severity) })

	var text strings.Builder
	text.WriteString("no topic was promoted:")
	for _, r := range all[:min(len(all), obstaclesShownMax)] {
		fmt.Fprintf(&text, "\n  %s", quote.Printable(r.What+": "+r.Why))
		if r.Try != "" {
			fmt.Fprintf(&text, "\n    fix: %s", quote.Printable(r.Try))
		}
	}

	if more := len(all) - obstaclesShownMax; more > 0 {
		fmt.Fprintf(&text, "\n  and %d more, which --dry-run lists", more)
	}
	return text.String()
}

// Unwrap returns the errors that need an operator. The others may be about a request with an unknown
// outcome, which the promotion itself does not have.
func (e *UnsafeError) Unwrap() (errs []error) {
	for _, r := range e.Obstacles {
		if r.Err != nil && r.Severity >= safety.Blocker {
			errs = append(errs, r.Err)
		}
	}
	return errs
}

// diagnosis describes how the copier treats an error. It retries after every error.
type diagnosis struct {
	advice safety.Remedy
	// needsOperator is true if the error, once reported, will not end by itself.
	needsOperator bool
	reportAfter   time.Duration
}

func diagnose(err error) diagnosis {
	is := func(targets ...error) bool {
		return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
	}
	permanent := func(advice safety.Remedy) diagnosis { return diagnosis{advice: advice, needsOperator: true} }
	// A broker with stale metadata can cause these errors for a moment.
	ifLasting := func(advice safety.Remedy) diagnosis { return diagnosis{advice, true, temporaryErrorPeriod} }
	_, isInvalidSetting := errors.AsType[*settings.InvalidSettingError](err)

	switch {
	case isDiverged(err), is(errNoCommonRecord):
		return permanent(safety.Resync)
	case is(convert.ErrSourceBehind, errExtraPartitions):
		return ifLasting(safety.Resync)
	case is(source.ErrTopicRecreated):
		return ifLasting(safety.ResyncOrKeep)
	case is(source.ErrTopicDeleted):
		return ifLasting(safety.KeepOrDelete)
	case is(source.ErrOtherCluster):
		return permanent(safety.CheckSource)
	case is(errTopicExists):
		return permanent(safety.FollowAgain)
	case is(errOpenTransaction):
		return permanent(safety.EndLocalTransaction)
	case is(errSourceTransaction):
		return diagnosis{advice: safety.EndTransaction, reportAfter: temporaryErrorPeriod}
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
	return diagnosis{advice: safety.FixCause, reportAfter: temporaryErrorPeriod}
}

// riskOfError returns the obstacle that an error is for the named topic or consumer group.
func riskOfError(what, name string, err error) safety.Risk {
	d := diagnose(err)
	r := safety.Risk{Severity: safety.Pending, What: what, Why: err.Error(), Try: d.advice.For(name), Err: err}
	if d.needsOperator {
		r.Severity = safety.Blocker
	}
	return r
}

// withAdvice adds the remedy for an error of Resync, unless that remedy is a resync.
func withAdvice(err error, topic string) error {
	advice := diagnose(err).advice
	if advice == safety.FixCause || strings.Contains(string(advice), "mirror resync") {
		return err
	}

	text, _, _ := strings.Cut(advice.For(topic), ", or leave ") // Resync has only one topic
	return fmt.Errorf("%w; %s", err, text)
}

func isDiverged(err error) bool {
	_, ok := errors.AsType[*convert.DivergedError](err)
	return ok
}

// failure tracks an operation that is retried. The zero value stands for success.
type failure struct {
	err           error // the result of the latest attempt
	since         time.Time
	sameKindSince time.Time // since when the errors have had the same diagnosis
}

// after returns the state after an attempt with the result err.
func (f failure) after(err error) failure {
	switch {
	case err == nil:
		return failure{}
	case f.err == nil:
		return failure{err, time.Now(), time.Now()}
	case diagnose(err) != diagnose(f.err):
		return failure{err, f.since, time.Now()}
	}
	return failure{err, f.since, f.sameKindSince}
}

func (f failure) isDue() bool {
	return f.err != nil && time.Since(f.since) >= diagnose(f.err).reportAfter
}

func (f failure) needsOperator() bool {
	if f.err == nil {
		return false
	}

	d := diagnose(f.err)
	return d.needsOperator && time.Since(f.sameKindSince) >= d.reportAfter
}

// isStalled reports whether an error at the source has lasted so long that the committed offsets of
// other topics no longer wait for its end. An error in this cluster affects those topics too.
func (f failure) isStalled() bool {
	_, isLocal := errors.AsType[*client.Error](f.err)
	return f.err != nil && !isLocal && !errors.Is(f.err, context.DeadlineExceeded) &&
		time.Since(f.since).Milliseconds() > safety.TransactionWaitMillisMax
}
