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
	report         report
}

// runJob prepares the topic, runs f and prints the report. If f fails, the partial results are
// still printed.
func runJob(ctx context.Context, j *benchJob, f func(context.Context, *benchJob) error) (err error) {
	if j.client, err = j.openClient(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, j.client.Close()) }()
	if err := j.withTimeout(ctx, func(ctx context.Context) (err error) {
		j.topic, err = prepareTopic(ctx, j.client, j.options, j.commandName != "append" || j.verify, j.stderr)
		return err
	}); err != nil {
		return err
	}
	j.report = newReport(j)
	err = f(ctx, j)
	if j.report.empty() {
		return err
	}
	return errors.Join(err, j.report.print(j.stdout, j.outputFormat))
}

// withTimeout calls f with a context that expires after --timeout.
func (j *benchJob) withTimeout(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, j.timeout)
	defer cancel()
	return f(ctx)
}

func runAppend(ctx context.Context, j *benchJob) error {
	p := j.newPayload()
	l, err := j.runLoad(ctx, p)
	if l == nil {
		return err
	}
	if !j.verify || ctx.Err() != nil {
		return err
	}
	check := newRecordChecker(p, j.clients, j.topic.partitions)
	back := &readCounter{nextSink: check.consume}
	begun := time.Now()
	ranges, rerr := j.appendedRanges(ctx)
	if rerr == nil {
		rerr = readRanges(ctx, j.client, j.options, ranges, back.consume)
	}
	if rerr != nil {
		return errors.Join(err, fmt.Errorf("cannot read the records back for verification: %w", rerr))
	}
	j.report.setReadStats(back, time.Since(begun))
	return errors.Join(err, j.verifyAppended(check, l.Outcomes()))
}

// runLoad runs the producers and adds their results to the report. It returns a nil load if the
// load could not be run or measured. An interrupted or partly failed load is returned along with
// its error.
func (j *benchJob) runLoad(ctx context.Context, p *load.Payload) (*clusterLoad, error) {
	var l *clusterLoad
	if err := j.withTimeout(ctx, func(ctx context.Context) (err error) {
		l, err = newLoad(ctx, j.options, j.topic.partitions, p)
		return err
	}); err != nil {
		return nil, err
	}
	res, cpu, err := l.run(ctx, j)
	err = errors.Join(err, l.close())
	j.report.setLoadResult(j, res, cpu)
	switch {
	case res == nil || err != nil:
		return nil, err
	case ctx.Err() != nil:
		return l, errInterrupted
	// Format res.Err with %v instead of wrapping it, so that an unreachable cluster is reported as
	// a failed load and not as client.ErrUnreachable.
	case res.Err != nil || res.Errors > 0:
		return l, fmt.Errorf("%w: %d records not acknowledged: %v", errProduceFailed, res.Errors, res.Err)
	}
	return l, nil
}

// stopInput returns the reader whose EOF ends the load, or nil without --until-eof.
func (j *benchJob) stopInput() io.Reader {
	if j.untilEOF {
		return j.stdin
	}
	return nil
}

// appendedRanges returns, for each partition, the range of offsets appended since the job began.
func (j *benchJob) appendedRanges(ctx context.Context) ([]offsetRange, error) {
	var now *topicInfo
	if err := j.withTimeout(ctx, func(ctx context.Context) (err error) {
		now, err = describeOffsets(ctx, j.client, j.options.topic)
		return err
	}); err != nil {
		return nil, err
	}
	if now.partitions != j.topic.partitions {
		return nil, fmt.Errorf("the topic's partition count changed from %d to %d during the benchmark, which mrbench does not support", j.topic.partitions, now.partitions)
	}
	ranges := make([]offsetRange, now.partitions)
	for p := range ranges {
		ranges[p] = offsetRange{j.topic.offsets[p].to, now.offsets[p].to}
	}
	return ranges, nil
}

func (j *benchJob) verifyAppended(check *recordChecker, outcomes []load.ClientOutcome) error {
	j.report.Verify = check.finish(outcomes)
	if v := j.report.Verify; v.failed() {
		return fmt.Errorf("%w: %s", errVerifyFailed, v.FirstProblem)
	}
	return nil
}

func runMixed(ctx context.Context, j *benchJob) error {
	p := j.newPayload()
	check := newRecordChecker(p, j.clients, j.topic.partitions)
	followed := &readCounter{}
	if j.verify {
		followed.nextSink = check.consume
	}
	begun := time.Now()
	f := startTailReaders(ctx, j.client, j.options, j.topic.offsets, followed.consume)
	l, err := j.runLoad(f.ctx, p) // a failing consumer cancels f.ctx, which ends the load
	loadEnd := time.Now()
	switch {
	case l == nil || ctx.Err() != nil:
		f.abort(errReadEnough)
		return err
	case f.ctx.Err() != nil:
		f.abort(errReadEnough) // keeps the consumer's error as the cancellation cause
		return fmt.Errorf("consuming failed while the producers were running: %w", context.Cause(f.ctx))
	}
	ranges, rerr := j.appendedRanges(ctx)
	if rerr != nil {
		f.abort(rerr)
		return errors.Join(err, rerr)
	}
	late, ferr := f.finish(ranges, loadEnd)
	if ferr != nil {
		return errors.Join(err, fmt.Errorf("consuming failed while the producers were running: %w", ferr))
	}
	j.report.setReadStats(followed, time.Since(begun))
	j.report.Read.CaughtUpMillis = toMillis(late)
	if !j.verify {
		return err
	}
	return errors.Join(err, j.verifyAppended(check, l.Outcomes()))
}

func runRead(ctx context.Context, j *benchJob) error {
	t := &readCounter{recordLimit: j.recordLimit}
	limited := ctx
	if j.duration > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeoutCause(ctx, j.duration, errReadEnough)
		defer cancel()
	}
	before, err := cpuTime()
	if err != nil {
		return err
	}
	begun := time.Now()
	err = readRanges(limited, j.client, j.options, j.topic.offsets, t.consume)
	elapsed := time.Since(begun)
	ended := errors.Is(err, errReadEnough)
	if ended {
		err = nil
	}
	after, cerr := cpuTime()
	j.report.setReadStats(t, elapsed)
	j.report.setCPUUsage(after-before, t.records.Load(), elapsed)
	if ctx.Err() != nil {
		err = errInterrupted
	}
	if err = errors.Join(err, cerr); err != nil || !j.verify {
		return err
	}
	return j.verifyRead(t, ended)
}

// verifyRead checks that the number of records read matches the partitions' offset ranges. The
// check is skipped if --records or --duration ended the read early. The client's reader has already
// checked offset continuity and checksums.
func (j *benchJob) verifyRead(t *readCounter, ended bool) error {
	v, read := &verifyResult{}, t.records.Load()
	for _, b := range j.topic.offsets {
		v.Acknowledged += uint64(b.to - b.from)
	}
	if ended {
		v.Acknowledged = read
	}
	v.Missing, v.Duplicated = max(v.Acknowledged, read)-read, max(v.Acknowledged, read)-v.Acknowledged
	j.report.Verify = v
	if v.failed() {
		return fmt.Errorf("%w: the topic has %d records, but mrbench read %d", errVerifyFailed, v.Acknowledged, read)
	}
	return nil
}
