package copier

import (
	"context"
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/clusters"
)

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
	case clusters.Diagnose(err) != clusters.Diagnose(f.err):
		return failure{err, f.since, time.Now()}
	}
	return failure{err, f.since, f.sameKindSince}
}

func (f failure) isDue() bool {
	return f.err != nil && time.Since(f.since) >= clusters.Diagnose(f.err).ReportAfter
}

func (f failure) needsOperator() bool {
	if f.err == nil {
		return false
	}

	d := clusters.Diagnose(f.err)
	return d.NeedsOperator && time.Since(f.sameKindSince) >= d.ReportAfter
}

// isStalled reports whether an error at the source has lasted so long that the committed offsets of
// other topics no longer wait for its end. An error in this cluster affects those topics too.
func (f failure) isStalled() bool {
	_, isLocal := errors.AsType[*client.Error](f.err)
	return f.err != nil && !isLocal && !errors.Is(f.err, context.DeadlineExceeded) &&
		time.Since(f.since).Milliseconds() > safety.TransactionWaitMillisMax
}

// toRisk returns the risk for a failure that is due. name is the topic that the remedy is for.
func (f failure) toRisk(what, name string) safety.Risk {
	r := clusters.RiskOfError(what, name, f.err)
	r.Severity = safety.Failure
	return r
}
