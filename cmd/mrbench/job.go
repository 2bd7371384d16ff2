package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrbench/load"
)

// benchJob holds the state of one run of the append, read or mixed command.
type benchJob struct {
	*options
	commandName    string
	stdin          io.Reader
	stdout, stderr io.Writer
	client         *client.Client // for admin requests and reads; producers use separate clients
	topic          *topicInfo
	report         benchReport
}

// runJob prepares the topic, calls runCommand and prints the report. If runCommand fails, the
// partial results are still printed.
func runJob(ctx context.Context, j *benchJob, runCommand func(context.Context, *benchJob) error) (err error) {
	j.client, err = j.openClient()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, j.client.Close()) }()

	if err := j.withTimeout(ctx, func(ctx context.Context) (err error) {
		j.topic, err = createAndDescribeTopic(ctx, j.client, j.options, j.commandName != "append" || j.verifyAfterRun,
			j.stderr)
		return err
	}); err != nil {
		return err
	}

	j.report = newReport(j)
	err = runCommand(ctx, j)
	if j.report.isEmpty() {
		return err
	}
	return errors.Join(err, j.report.print(j.stdout, j.outputFormat))
}

// withTimeout calls f with a context that expires after --timeout.
func (j *benchJob) withTimeout(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, j.requestTimeout)
	defer cancel()
	return f(ctx)
}

func runAppendCommand(ctx context.Context, j *benchJob) error {
	p := j.newPayload()
	l, err := j.runWorkload(ctx, p)
	if l == nil {
		return err
	}
	if !j.verifyAfterRun || ctx.Err() != nil {
		return err
	}

	check := newRecordChecker(p, j.clientCount, j.topic.partitionCount)
	back := &countingSink{nextSink: check.consume}
	begun := time.Now()
	ranges, rerr := j.appendedOffsetRanges(ctx)
	if rerr == nil {
		rerr = readOffsetRanges(ctx, j.client, j.options, ranges, back.consume)
	}
	if rerr != nil {
		return errors.Join(err, fmt.Errorf("cannot read the records back for verification: %w", rerr))
	}

	j.report.setReadStats(back, time.Since(begun))
	return errors.Join(err, j.verifyAppendedRecords(check, l.ClientOutcomes()))
}

// runWorkload runs the producers and adds their results to the report. If the workload was
// interrupted or some records failed, it returns both the workload and an error. If the workload
// could not be run or measured, it returns only an error.
func (j *benchJob) runWorkload(ctx context.Context, p *load.Payload) (*producerWorkload, error) {
	var l *producerWorkload
	if err := j.withTimeout(ctx, func(ctx context.Context) (err error) {
		l, err = newProducerWorkload(ctx, j.options, j.topic.partitionCount, p)
		return err
	}); err != nil {
		return nil, err
	}

	res, cpu, err := l.run(ctx, j)
	err = errors.Join(err, l.close())
	j.report.setWorkloadResult(j, res, cpu)
	switch {
	case res == nil || err != nil:
		return nil, err
	case ctx.Err() != nil:
		return l, errInterrupted
	// Use %v instead of %w, so that errors.Is does not match res.Err. A cluster that became
	// unreachable during the run must be reported as errProduceFailed, not as
	// client.ErrUnreachable.
	case res.Err != nil || res.FailedRecords > 0:
		return l, fmt.Errorf("%w: %d records not acknowledged: %v", errProduceFailed, res.FailedRecords, res.Err)
	}

	return l, nil
}

// stdinToWatchForEOF returns stdin if --until-eof is set, and nil otherwise. The benchmark ends
// when the returned reader reaches EOF.
func (j *benchJob) stdinToWatchForEOF() io.Reader {
	if j.stopAtStdinEOF {
		return j.stdin
	}
	return nil
}

// appendedOffsetRanges returns, for each partition, the range of offsets appended since the
// benchmark began.
func (j *benchJob) appendedOffsetRanges(ctx context.Context) ([]offsetRange, error) {
	var now *topicInfo
	if err := j.withTimeout(ctx, func(ctx context.Context) (err error) {
		now, err = describeOffsets(ctx, j.client, j.options.topic)
		return err
	}); err != nil {
		return nil, err
	}

	if now.partitionCount != j.topic.partitionCount {
		return nil, fmt.Errorf(
			"the topic's partition count changed from %d to %d during the benchmark, "+
				"which mrbench does not support", j.topic.partitionCount, now.partitionCount)
	}

	ranges := make([]offsetRange, now.partitionCount)
	for p := range ranges {
		ranges[p] = offsetRange{j.topic.offsetRangeByPartition[p].to, now.offsetRangeByPartition[p].to}
	}
	return ranges, nil
}

func (j *benchJob) verifyAppendedRecords(checker *recordChecker, outcomes []load.ClientOutcome) error {
	j.report.Verification = checker.finishVerification(outcomes)
	if v := j.report.Verification; v.failed() {
		return fmt.Errorf("%w: %s", errVerifyFailed, v.FirstProblem)
	}
	return nil
}

func runProduceAndConsume(ctx context.Context, j *benchJob) error {
	p := j.newPayload()
	check := newRecordChecker(p, j.clientCount, j.topic.partitionCount)
	followed := &countingSink{}
	if j.verifyAfterRun {
		followed.nextSink = check.consume
	}

	begun := time.Now()
	f := startTailingConsumers(ctx, j.client, j.options, j.topic.offsetRangeByPartition, followed.consume)
	l, err := j.runWorkload(f.ctx, p) // a failing consumer cancels f.ctx, which stops the producers
	loadEnd := time.Now()

	switch {
	case l == nil || ctx.Err() != nil:
		f.abort(errReadLimitReached)
		return err
	case f.ctx.Err() != nil:
		// A consumer has failed and canceled f.ctx. Report that consumer's error. It is still the
		// cause of f.ctx after abort, because a context keeps its first cause.
		f.abort(errReadLimitReached)
		return fmt.Errorf("consuming failed while the producers were running: %w", context.Cause(f.ctx))
	}

	ranges, rerr := j.appendedOffsetRanges(ctx)
	if rerr != nil {
		f.abort(rerr)
		return errors.Join(err, rerr)
	}

	late, ferr := f.waitUntilCaughtUp(ranges, loadEnd)
	if ferr != nil {
		return errors.Join(err, fmt.Errorf("consuming failed while the producers were running: %w", ferr))
	}

	j.report.setReadStats(followed, time.Since(begun))
	j.report.ReadStats.ConsumerCatchUpMillis = toMillis(late)
	if !j.verifyAfterRun {
		return err
	}
	return errors.Join(err, j.verifyAppendedRecords(check, l.ClientOutcomes()))
}

func runReadCommand(ctx context.Context, j *benchJob) error {
	t := &countingSink{recordLimit: j.recordLimit}
	limited := ctx
	if j.runDuration > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeoutCause(ctx, j.runDuration, errReadLimitReached)
		defer cancel()
	}

	before, err := cpuTime()
	if err != nil {
		return err
	}

	begun := time.Now()
	err = readOffsetRanges(limited, j.client, j.options, j.topic.offsetRangeByPartition, t.consume)
	elapsed := time.Since(begun)
	ended := errors.Is(err, errReadLimitReached)
	if ended {
		err = nil
	}

	after, cerr := cpuTime()
	j.report.setReadStats(t, elapsed)
	j.report.setCPUUsage(after-before, t.records.Load(), elapsed)
	if ctx.Err() != nil {
		err = errInterrupted
	}
	if err = errors.Join(err, cerr); err != nil || !j.verifyAfterRun {
		return err
	}
	return j.verifyConsumedRecordCount(t, ended)
}

// verifyConsumedRecordCount checks that the number of records read matches the partitions' offset
// ranges. The check is skipped if the topic is compacted, or if --records or --duration ended the
// read early. The client library has already checked offset continuity and checksums.
func (j *benchJob) verifyConsumedRecordCount(counter *countingSink, stoppedEarly bool) error {
	v := &verifyResult{}
	read := counter.records.Load()
	for _, b := range j.topic.offsetRangeByPartition {
		v.AckedRecords += uint64(b.to - b.from)
	}

	if stoppedEarly || j.topic.isCompacted {
		v.AckedRecords = read
	}

	v.MissingRecords = max(v.AckedRecords, read) - read
	v.DuplicatedRecords = max(v.AckedRecords, read) - v.AckedRecords
	j.report.Verification = v
	if v.failed() {
		return fmt.Errorf("%w: the topic has %d records, but mrbench read %d", errVerifyFailed, v.AckedRecords, read)
	}
	return nil
}
