package mirror

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/mirror/convert"
	"github.com/multiraftd/multiraftd/internal/mirror/source"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/router/settings"
)

var (
	errOtherCluster         = errors.New("the source has another cluster ID")
	errSourceTopicDeleted   = errors.New("the source topic was deleted, or the user may no longer describe it")
	errSourceTopicRecreated = errors.New("the source topic was deleted and created again")
	errExtraPartitions      = errors.New("the topic has more partitions here than at the source")
	errTopicExists          = errors.New("this cluster already has a topic of that name")
	errNoCommonRecord       = errors.New("the source no longer has any of the last records of the partition")
	errOpenTransaction      = errors.New("the topic has an open transaction in this cluster")
	errLocalTopicReplaced   = errors.New("the topic was deleted and created again in this cluster")
	// errThrottled stands for the empty response that a broker sends while a client is over its
	// quota.
	errThrottled = errors.New("the broker is enforcing a quota")
)

// temporaryErrorPeriod is how long an error must last before it is reported, unless it is known to
// be permanent. Leader changes and restarts in either cluster take less time.
const temporaryErrorPeriod = 30 * time.Second

const copyAgainAdvice = "export the records that you need, then delete the topic here, so that it is copied again"

// diagnosis describes how the copier treats an error. It retries after every error.
type diagnosis struct {
	advice string
	// needsOperator is true if the error, once reported, will not end by itself.
	needsOperator bool
	reportAfter   time.Duration
}

func diagnose(err error) diagnosis {
	is := func(targets ...error) bool {
		return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
	}
	permanent := func(advice string) diagnosis { return diagnosis{advice: advice, needsOperator: true} }
	// A broker with stale metadata can cause these errors for a moment.
	ifLasting := func(advice string) diagnosis { return diagnosis{advice, true, temporaryErrorPeriod} }
	_, isInvalidSetting := errors.AsType[*settings.InvalidSettingError](err)

	switch {
	case isDiverged(err), is(errNoCommonRecord):
		return permanent(copyAgainAdvice)
	case is(convert.ErrSourceBehind, errExtraPartitions):
		return ifLasting(copyAgainAdvice)
	case is(errSourceTopicRecreated):
		return ifLasting(copyAgainAdvice + ". To keep the old records instead, run mrctl mirror promote --force TOPIC")
	case is(errSourceTopicDeleted):
		return ifLasting("delete the topic here too, or keep it with mrctl mirror promote --force TOPIC")
	case is(errOtherCluster):
		return permanent("check bootstrap.servers. If the source was rebuilt, " + copyAgainAdvice)
	case is(errTopicExists):
		return permanent("delete the topic here, or exclude it with --topic. " +
			"If the topic is an earlier copy of the source topic, use --existing")
	case is(errOpenTransaction):
		return permanent("stop the producers in this cluster, and wait until mrctl txn list is empty")
	case is(convert.ErrOldFormat):
		return permanent("delete the old records at the source, or copy this topic with MirrorMaker 2")
	case is(client.RecordTooLarge, recordbatch.ErrRecordTooLarge):
		return permanent("raise --record-bytes-max on all nodes, to at most 7MiB, or delete the record at the source")
	case is(recordbatch.ErrBatchTooLarge, recordbatch.ErrMalformed, recordbatch.ErrCorrupt, client.InvalidBatch):
		return permanent(
			"delete the records up to the end of that batch at the source, or exclude the topic with --topic")
	case is(source.ErrResponseRejected):
		return ifLasting("if a batch exceeds 16 MiB, delete it at the source, or exclude the topic with --topic")
	case isInvalidSetting, is(client.InvalidArgument):
		return ifLasting("change the topic at the source, or exclude it with --topic")
	case is(kerr.TopicAuthorizationFailed):
		return permanent("at the source, allow the copier's user to Read and DescribeConfigs on the topic")
	case is(client.NotAllowed):
		return permanent("grant the permission with mrctl acl")
	}
	return diagnosis{advice: "fix the cause; the copier keeps retrying", reportAfter: temporaryErrorPeriod}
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
